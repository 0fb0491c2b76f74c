package mirror

import (
	"context"
	"errors"
	"time"

	"oncelog/internal/sleep"
)

// A large source is asked for its ACLs only once a minute, so their age alone stops nothing. It
// does once something has held them up: an outage of the source or of this node, a controller that
// is silent, or one that has refused a change. A node with an authorizer then appends no records
// until it has ACLs from about that time. Otherwise a revoked user could read the whole backlog.

var errOutdatedACLs = errors.New("its records wait until the source's ACLs have been read and " +
	"stored again, which needs the mirror's controllers")

// A gate decides that. Its methods are pure.
type gate struct {
	rulesRead time.Time // when the source had the ACLs that are applied
	heldUp    time.Time // when something has last held them up
	answered  time.Time // when a fetch has last got a response
}

// admits notes a response, and reports whether its records may be appended.
func (g *gate) admits(now time.Time) bool {
	if now.Sub(g.answered) > maxExposure {
		g.heldUp = now
	}
	g.answered = now
	return g.heldUp.Sub(g.rulesRead) <= maxExposure
}

func (g *gate) obey(p *poll, now time.Time) {
	if p.RulesAge > 0 || !p.Hold { // A director of v0.5.0 does not tell.
		g.rulesRead = now.Add(-p.RulesAge)
	}
	if p.Unapplied {
		g.heldUp = now
	}
}

// checkGate follows the response to a fetch.
func (c *copier) checkGate() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.gate.admits(time.Now()) && c.link.node.Config().AuthorizerEnabled() {
		return errOutdatedACLs
	}
	return nil
}

// watchController notes a silent controller. The director cannot, because it waits for it too.
func (c *copier) watchController(ctx context.Context) {
	node := c.link.node
	for node.Config().AuthorizerEnabled() && sleep.For(ctx, time.Second) {
		briefly, cancel := context.WithTimeout(ctx, pollTimeout)
		err := node.Barrier(briefly)
		cancel()
		if err != nil {
			c.mu.Lock()
			c.gate.heldUp = time.Now()
			c.mu.Unlock()
		}
	}
}

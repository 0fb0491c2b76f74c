package cluster

import (
	"log/slog"
	"slices"
	"time"

	"oncelog/cluster/quorum"
	"oncelog/config"
)

// A suspect broker is not fenced. It leaves each ISR that keeps its minimum without it, and each
// leadership that another complete replica can take. So a suspicion takes no partition offline, and
// a false one costs only a change of leaders.

// minSuspicionTimeout spans three pulses.
const minSuspicionTimeout = 750 * time.Millisecond

// SuspicionTimeout returns the silence that makes a node suspect, or 0 if suspicion is off.
func SuspicionTimeout(cfg *config.Broker) time.Duration {
	if millis := cfg.Int("broker.suspicion.timeout.ms"); millis > 0 {
		return max(time.Duration(millis)*time.Millisecond, minSuspicionTimeout)
	}
	return 0
}

// Suspects returns the nodes that the active controller suspects, except those that have stopped.
func (c *Controller) Suspects() []quorum.Suspect { return c.voting.suspects() }

func (c memberVoter) suspects() (suspects []quorum.Suspect) {
	for _, s := range c.member.Suspects() {
		if b := c.Image().Broker(s.Node); b != nil && (b.active() || !c.member.Peer(s.Node).Gone) {
			suspects = append(suspects, s)
		}
	}
	return suspects
}

func (d *decider) suspect(id int32) bool {
	return slices.ContainsFunc(d.suspects, func(s quorum.Suspect) bool { return s.Node == id })
}

// avoidSuspects returns the changes of the partitions that have a suspect in their ISR.
func (du *duties) avoidSuspects(d *decider) []record {
	log := du.c.options.Logger
	before := du.suspects
	du.suspects = nil
	du.imageChanged = nil
	for _, s := range d.suspects {
		if b := d.im.Broker(s.Node); b == nil || !b.active() {
			continue
		}
		du.suspects = append(du.suspects, s.Node)
		if !slices.Contains(before, s.Node) {
			log.Warn("a broker is suspect, and the others take over its partitions",
				slog.Int("broker", int(s.Node)), slog.String("evidence", s.Evidence))
		}
	}
	for _, id := range before {
		if !d.suspect(id) {
			log.Info("a broker is no longer suspect", slog.Int("broker", int(id)))
		}
	}
	if du.suspects == nil {
		return nil
	}
	du.imageChanged = du.c.Changed() // a new partition starts with all active brokers in its ISR
	return d.elector().changeAll(func(_ *Topic, p *Partition) (changeRequest, bool) {
		return changeRequest{}, slices.ContainsFunc(p.ISR, d.suspect)
	})
}

// avoid takes the suspects out of p's ISR if it can do without them. It returns the replicas that
// may lead. p's ELR must include its previous ISR.
func (e *elector) avoid(p *Partition, minISR int) (candidates Partition) {
	if len(e.d.suspects) == 0 {
		return *p
	}
	trusted := func(id int32) bool { return !e.d.suspect(id) && e.available(p, id) }
	isr := filter(p.ISR, trusted)
	elr := filter(p.ELR, trusted)
	if len(isr) == 0 && len(elr) == 0 {
		return *p
	}
	if len(isr) >= minISR || len(isr) == 0 {
		p.ISR = isr
	}
	candidates = *p
	candidates.ISR = isr
	candidates.ELR = elr
	return candidates
}

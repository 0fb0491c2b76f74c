package recall

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"oncelog/internal/prose"
	"oncelog/protocol"
)

// The time from the beginning of one call to the next. It is short while the port is closed,
// because a node that starts there serves clients until it is called.
const (
	minInterval = 100 * time.Millisecond
	maxInterval = 2 * time.Second
	// firstDelay precedes the first call, so that an election and a start need none.
	firstDelay = 250 * time.Millisecond
)

// A Target is one address of a member's broker.
type Target struct {
	NodeID  int32
	Address string
	// GivenUp marks a former member. It is called for weeks, and so only at maxInterval/2.
	GivenUp bool
}

// An Occupant is what a call finds at an address.
type Occupant int

// The occupants.
const (
	Nothing       Occupant = iota // the dial fails, it hangs up, or no call has ended yet
	Unknown                       // the occupant accepts the connection, and gives no answer
	Member                        // a node of this or another cluster
	SingleStopped                 // a single node has obeyed, and nothing has listened since
	SingleRunning                 // a single node goes on
)

// A Sighting is what was last found at a target.
type Sighting struct {
	Target
	Occupant  Occupant
	ClusterID string // of a single node without security; safe to print
}

// A Caller calls the addresses of silent members. Its exported fields must be set, and not change.
// One goroutine calls Set and Close, and any may call the other methods.
type Caller struct {
	Dial      func(ctx context.Context, network, address string) (net.Conn, error)
	ClusterID func() string
	Secrets   [][]byte
	// LaterSecrets, if not nil, takes the place of Secrets for each call.
	LaterSecrets func() [][]byte
	Log          *slog.Logger

	running sync.WaitGroup
	mu      sync.Mutex
	lines   []*line
}

// A line repeats the call to one target.
type line struct {
	Sighting // guarded by Caller.mu
	stop     context.CancelFunc
}

// Set replaces the targets. It does not block.
func (c *Caller) Set(targets []Target) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lines = slices.DeleteFunc(c.lines, func(l *line) bool {
		obsolete := !slices.Contains(targets, l.Target)
		if obsolete {
			l.stop()
		}
		return obsolete
	})
	for _, t := range targets {
		if slices.ContainsFunc(c.lines, func(l *line) bool { return l.Target == t }) {
			continue
		}
		ctx, stop := context.WithCancel(context.Background())
		l := &line{Sighting{Target: t}, stop}
		c.lines = append(c.lines, l)
		c.running.Go(func() { c.repeat(ctx, l, t) })
	}
}

// Close ends all calls, and waits for them.
func (c *Caller) Close() {
	c.Set(nil)
	c.running.Wait()
}

// CallOnce calls all targets at once, and waits until they have answered or ctx is done.
func (c *Caller) CallOnce(ctx context.Context, targets []Target) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, t := range targets {
		calls.Go(func() {
			found, _ := c.call(ctx, t) // the occupant says enough
			c.report(found)
		})
	}
}

// Sightings returns the state of each target.
func (c *Caller) Sightings() (all []Sighting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.lines {
		all = append(all, l.Sighting)
	}
	return all
}

func (c *Caller) repeat(ctx context.Context, l *line, t Target) {
	interval := firstDelay
	for began := time.Now(); ; {
		select {
		case <-time.After(interval - time.Since(began)):
		case <-ctx.Done():
			return
		}
		began = time.Now()
		found, err := c.call(ctx, t)
		if ctx.Err() != nil {
			return
		}
		interval = min(2*interval, maxInterval)
		if found.Occupant == SingleStopped || found.Occupant == Nothing && isClosed(err) {
			interval = minInterval
		}
		if t.GivenUp {
			interval = max(interval, maxInterval/2)
		}
		changed := c.note(l, found)
		if changed {
			c.report(found)
		}
	}
}

// isClosed reports whether err shows a closed port. A port forwarder accepts the connection even
// then, and hangs up.
func isClosed(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, io.EOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

func (c *Caller) report(found Sighting) {
	if found.Occupant == SingleStopped || found.Occupant == SingleRunning {
		c.Log.Warn("a single broker was found at the address of a node",
			slog.Int("node", int(found.NodeID)), slog.String("address", found.Address),
			slog.Bool("stopped", found.Occupant == SingleStopped))
	}
}

// note records a sighting, and reports whether the occupant has changed.
func (c *Caller) note(l *line, found Sighting) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := l.Occupant
	if before != SingleStopped || found.Occupant != Nothing {
		l.Sighting = found
	}
	return l.Occupant != before
}

// call returns what is at t, and the error of the dial or the exchange.
func (c *Caller) call(ctx context.Context, t Target) (Sighting, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	found := Sighting{Target: t}
	conn, err := c.Dial(ctx, "tcp", t.Address)
	if err != nil {
		return found, err
	}
	defer conn.Close()
	defer limit(ctx, conn)()
	found.Occupant, found.ClusterID, err = c.exchange(conn, t.NodeID)
	return found, err
}

func (c *Caller) exchange(conn io.ReadWriter, node int32) (_ Occupant, clusterID string, _ error) {
	var g greeting
	_, err := io.WriteString(conn, protocol.RecallMagic)
	if err == nil {
		err = read(conn, &g)
	}
	switch {
	case isClosed(err):
		return Nothing, "", err
	case err != nil:
		return Unknown, "", err
	case g.Member:
		return Member, "", nil
	}
	call := Call{ClusterID: c.ClusterID(), NodeID: node}
	secrets := c.Secrets
	if c.LaterSecrets != nil {
		secrets = c.LaterSecrets()
	}
	for _, secret := range secrets {
		call.Proofs = append(call.Proofs, call.proof(secret, g.Nonce))
	}
	var a answer
	err = write(conn, call)
	if err == nil {
		err = read(conn, &a)
	}
	if err != nil {
		return Unknown, "", err
	}
	clusterID = prose.Sprintf("%.40s", a.ClusterID)
	if a.Stops {
		return SingleStopped, clusterID, nil
	}
	return SingleRunning, clusterID, nil
}

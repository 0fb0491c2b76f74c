package network

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"
)

var errTooManyFromIP = errors.New("max.connections.per.ip reached")

// connSet tracks the open connections and enforces their [Limits].
type connSet struct {
	readers sync.WaitGroup

	mu          sync.Mutex // guards the fields below
	open        map[*conn]struct{}
	perIP       map[string]int
	perListener map[string]int
	uncounted   int // open, but not counted against MaxConnections
	limits      Limits
	draining    bool
	changed     chan struct{} // closed and replaced when a waiter should check again
	idleTimer   *time.Timer   // calls closeIdle; nil without connections
}

func newConnSet() *connSet {
	return &connSet{
		open:        make(map[*conn]struct{}),
		perIP:       make(map[string]int),
		perListener: make(map[string]int),
		limits:      Limits{MaxConnections: math.MaxInt, MaxPerIP: math.MaxInt},
		changed:     make(chan struct{}),
	}
}

func (cs *connSet) setLimits(l Limits) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.limits = l
	cs.broadcastLocked()
}

func (cs *connSet) broadcastLocked() {
	close(cs.changed)
	cs.changed = make(chan struct{})
}

// waitLocked releases mu until the next broadcast, or until ctx is done.
func (cs *connSet) waitLocked(ctx context.Context) {
	changed := cs.changed
	cs.mu.Unlock()
	defer cs.mu.Lock()
	select {
	case <-changed:
	case <-ctx.Done():
	}
}

// start adds c and starts its reader. It blocks while the broker or the listener is full. A
// connection to the protected listener counts against the broker's limit only after its login,
// because it may evict another client.
func (cs *connSet) start(c *conn) error {
	listener := c.session.Listener.Name
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c.uncounted = c.session.Listener.Uncounted ||
		listener == cs.limits.Protected && c.session.Listener.authenticates()
	for {
		if cs.draining || c.ctx.Err() != nil {
			return errStopping
		}
		if cs.perIP[c.ip] >= cs.limits.maxFor(c.ip) {
			return errTooManyFromIP
		}
		if limit, ok := cs.limits.PerListener[listener]; ok && cs.perListener[listener] >= limit {
			cs.awaitRoomLocked(c, func(o *conn) bool { return o.session.Listener.Name == listener })
		} else if !c.uncounted && !cs.makeRoomLocked(listener) {
			cs.awaitRoomLocked(c, func(o *conn) bool { return !o.uncounted })
		} else {
			break
		}
	}
	if c.uncounted {
		cs.uncounted++
	}
	if c.session.Listener.authenticates() {
		c.preAuth = c.pending.add(c)
	}
	cs.open[c] = struct{}{}
	cs.perIP[c.ip]++
	cs.perListener[listener]++
	if cs.idleTimer == nil && cs.limits.MaxIdle > 0 {
		cs.idleTimer = time.AfterFunc(cs.limits.MaxIdle, cs.closeIdle)
	}
	cs.readers.Go(func() {
		defer cs.remove(c)
		c.run()
	})
	return nil
}

// awaitRoomLocked evicts an eligible unauthenticated connection, if it can, and waits for a change.
func (cs *connSet) awaitRoomLocked(c *conn, eligible func(*conn) bool) {
	ctx := c.ctx
	if retry := c.pending.evict(eligible); retry > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, retry)
		defer cancel()
	}
	cs.waitLocked(ctx)
}

// countAfterLogin counts c against the broker's limit. It blocks while the broker is full.
func (cs *connSet) countAfterLogin(c *conn) error {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for c.uncounted && !c.session.Listener.Uncounted {
		switch {
		case cs.draining || c.ctx.Err() != nil:
			return errStopping
		case cs.makeRoomLocked(c.session.Listener.Name):
			c.uncounted = false
			cs.uncounted--
		default:
			cs.waitLocked(c.ctx)
		}
	}
	return nil
}

// makeRoomLocked reports whether the broker may have another connection. It may close another
// connection to make room.
func (cs *connSet) makeRoomLocked(listener string) bool {
	if len(cs.open)-cs.uncounted < cs.limits.MaxConnections {
		return true
	}
	if listener == "" || listener != cs.limits.Protected {
		return false
	}
	var idlest *conn
	for c := range cs.open {
		if c.session.Listener.Name != listener && !c.uncounted && c.ctx.Err() == nil &&
			(idlest == nil || c.lastActive.Load() < idlest.lastActive.Load()) {
			idlest = c
		}
	}
	if idlest != nil {
		idlest.close()
	}
	return idlest != nil
}

func (cs *connSet) remove(c *conn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.open, c)
	if c.uncounted {
		cs.uncounted--
	}
	cs.perListener[c.session.Listener.Name]--
	cs.perIP[c.ip]--
	if cs.perIP[c.ip] <= 0 {
		delete(cs.perIP, c.ip)
	}
	if len(cs.open) == 0 {
		cs.stopIdleTimerLocked()
	}
	cs.broadcastLocked()
}

func (cs *connSet) stopIdleTimerLocked() {
	if cs.idleTimer != nil {
		cs.idleTimer.Stop()
		cs.idleTimer = nil
	}
}

func (cs *connSet) all() []*conn {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.Collect(maps.Keys(cs.open))
}

func (cs *connSet) stats() Stats {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	stats := Stats{Connections: len(cs.open), Limits: cs.limits}
	for c := range cs.open {
		stats.Requests += int(c.unanswered.Load())
	}
	return stats
}

func (cs *connSet) count() int {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return len(cs.open)
}

// closeIdle closes the connections that have been idle for MaxIdle.
func (cs *connSet) closeIdle() {
	for _, c := range cs.scanIdle() {
		c.logger.Debug("idle connection closed", "client", c.remote)
		c.metrics.idleClosed.Inc()
		c.close()
	}
}

// scanIdle returns the connections that have been idle for MaxIdle and schedules the next scan.
func (cs *connSet) scanIdle() (idle []*conn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	maxIdle := cs.limits.MaxIdle
	if maxIdle == 0 || cs.idleTimer == nil {
		cs.stopIdleTimerLocked()
		return nil
	}
	next := maxIdle
	for c := range cs.open {
		if remaining := maxIdle - c.idleTime(); remaining <= 0 {
			idle = append(idle, c)
		} else {
			next = min(next, remaining)
		}
	}
	// Among many connections one is always nearly due, so bound the rate of scans.
	cs.idleTimer.Reset(max(next, maxIdle/64))
	return idle
}

// closeStalled frees request memory by closing the stalled connections. If there are none, it
// closes the connection whose incomplete request is oldest.
func (cs *connSet) closeStalled() {
	var victims []*conn
	var slowest *conn
	oldest := int64(math.MaxInt64)
	for _, c := range cs.all() {
		since := c.frames.readingSince.Load()
		if c.stalled() {
			victims = append(victims, c)
		} else if since > 0 && since < oldest && !c.frames.waiting.Load() {
			slowest = c
			oldest = since
		}
	}
	if len(victims) == 0 && slowest != nil {
		victims = append(victims, slowest)
	}
	for _, c := range victims {
		c.logger.Warn("connection closed", "listener", c.session.Listener.Name, "client", c.remote,
			"reason", "its requests hold memory that others wait for")
		c.socket.Close()
	}
}

// drain rejects new connections and interrupts the reads of the open ones.
func (cs *connSet) drain() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.draining = true
	for c := range cs.open {
		c.socket.SetReadDeadline(time.Unix(1, 0))
	}
	cs.stopIdleTimerLocked()
	cs.broadcastLocked()
}

// awaitEmpty blocks until no connection is open or ctx is done.
func (cs *connSet) awaitEmpty(ctx context.Context) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for len(cs.open) > 0 && ctx.Err() == nil {
		cs.waitLocked(ctx)
	}
}

// closeAll closes every connection and waits for its goroutines.
func (cs *connSet) closeAll() {
	for _, c := range cs.all() {
		c.socket.Close()
	}
	cs.readers.Wait()
}

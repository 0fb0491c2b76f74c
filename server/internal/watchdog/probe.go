package watchdog

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"oncelog/cluster"
)

const (
	probeInterval = 500 * time.Millisecond
	// A link is slow if its round trips take slowRoundTrip, and slowdown times as long as both its
	// own best one and those of another link. So neither distance nor this node's load counts.
	slowRoundTrip = 100 * time.Millisecond
	slowdown      = 10
	// maxProbes keeps the probes of a large cluster from growing with the square of its size.
	maxProbes = 4
)

// A probe checks that the inter-broker listener of another node answers.
type probe struct {
	node     int32
	stop     context.CancelFunc
	answered atomic.Bool   // the peer has answered since the last Examine, or need not answer
	redial   atomic.Bool   // see Watchdog.Redial
	silence  time.Duration // owned by Examine

	typical, best atomic.Int64     // nanoseconds: the median of recent, and the shortest ever
	recent        [5]time.Duration // round trips, owned by the probe's goroutine
}

func (p *probe) noteRoundTrip(d time.Duration) {
	copy(p.recent[1:], p.recent[:])
	p.recent[0] = d
	p.typical.Store(int64(slices.Sorted(slices.Values(p.recent[:]))[len(p.recent)/2]))
	if best := p.best.Load(); best == 0 || int64(d) < best {
		p.best.Store(max(int64(d), 1))
	}
}

func (p *probe) isSlow(all []*probe) bool {
	typical := p.typical.Load()
	return typical >= max(int64(slowRoundTrip), slowdown*p.best.Load()) &&
		slices.ContainsFunc(all, func(other *probe) bool {
			return typical >= slowdown*other.typical.Load()
		})
}

// Redial makes the next probe of a node use a new connection. An open one outlasts a stale name or
// a new firewall rule, so callers report here that a connection or request has failed.
func (w *Watchdog) Redial(node int32) {
	for _, p := range *w.probes.Load() {
		if p.node == node {
			p.redial.Store(true)
		}
	}
}

// targets returns the brokers that self probes: the next ones in the ring of ids that are not
// fenced. So each of those is probed by as many nodes as it probes.
func targets(brokers []*cluster.Broker, self int32) (ids []int32) {
	first := max(slices.IndexFunc(brokers, func(b *cluster.Broker) bool { return b.ID > self }), 0)
	for _, b := range slices.Concat(brokers[first:], brokers[:first]) {
		if b.ID != self && len(ids) < maxProbes && (!b.Fenced || len(brokers) <= maxProbes+1) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// followBrokers starts and stops probes as brokers come and go.
func (w *Watchdog) followBrokers(ctx context.Context) {
	for {
		changed := w.node.Metadata.Load().Changed()
		old := *w.probes.Load()
		var next []*probe
		for _, id := range targets(w.node.Image().Brokers(), w.node.NodeID) {
			if i := slices.IndexFunc(old, func(p *probe) bool { return p.node == id }); i >= 0 {
				next = append(next, old[i])
				continue
			}
			ctx, stop := context.WithCancel(ctx)
			p := &probe{node: id, stop: stop}
			next = append(next, p)
			w.running.Go(func() { w.probe(ctx, p) })
		}
		for _, p := range old {
			if !slices.Contains(next, p) {
				p.stop()
			}
		}
		w.probes.Store(&next)
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// serves reports whether a node should answer. An observer has the pulses of the voters only.
func (w *Watchdog) serves(id int32) bool {
	if p := w.node.Metadata.Load().Member().Peer(id); p.Watched {
		return p.Serving
	}
	b := w.node.Image().Broker(id)
	return b != nil && !b.Fenced && !b.InControlledShutdown
}

func (w *Watchdog) probe(ctx context.Context, p *probe) {
	var conn net.Conn
	var expires time.Time // zero unless the session ends
	hangUp := func() {
		if conn != nil {
			conn.Close()
			conn = nil
		}
	}
	defer hangUp()
	greet := func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, 2*w.timeout)
		defer cancel()
		if conn != nil {
			began := time.Now()
			err = w.dialer.Greet(ctx, conn, p.node)
			if err == nil {
				p.noteRoundTrip(time.Since(began))
			}
			return err
		}
		e, err := w.dialer.Broker(w.node.Image(), p.node)
		if err != nil {
			return nil // this node's image lags
		}
		var lifetime time.Duration
		conn, lifetime, err = w.dialer.ConnectNode(ctx, p.node, e)
		expires = time.Time{}
		if lifetime > 0 {
			expires = time.Now().Add(lifetime / 2)
		}
		return err
	}
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		serving := w.serves(p.node)
		if p.redial.Swap(false) || !serving || !expires.IsZero() && time.Now().After(expires) {
			hangUp()
		}
		if !serving {
			p.recent = [len(p.recent)]time.Duration{}
			p.typical.Store(0)
		}
		if !serving || greet() == nil {
			p.answered.Store(true)
		} else {
			hangUp()
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

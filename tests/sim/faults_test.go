package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A nemesis injects faults. It is owned by the simulation's main goroutine.
type nemesis struct {
	*sim
	rng    *rand.Rand
	faults period // until the last fault ends
	lossy  bool   // a replica has lost data, and the ISRs have not been whole since
}

// A fault affects a node for about d.
type fault func(m *nemesis, n *node, d time.Duration)

var faults = []fault{
	(*nemesis).isolate, (*nemesis).isolate, (*nemesis).partition, (*nemesis).partition,
	(*nemesis).delay, (*nemesis).lose, (*nemesis).duplicate, (*nemesis).reset, (*nemesis).pause,
	(*nemesis).kill, (*nemesis).kill, (*nemesis).cutPower, (*nemesis).cutPower,
	(*nemesis).restart, (*nemesis).fillDisk, (*nemesis).slowDisk, (*nemesis).crashAll,
}

// run injects faults for d and returns when the last one has ended. Each seed uses its own subset
// of the faults, which reaches states that an even mix rarely does.
func (m *nemesis) run(d time.Duration) {
	var chosen []fault
	for len(chosen) < 2 {
		chosen = slices.Clone(faults)
		chosen = slices.DeleteFunc(chosen, func(fault) bool { return oneIn(m.rng, 2) })
	}
	gap := pick(m.rng, time.Second, 2*time.Second, 4*time.Second)
	end := time.Now().Add(d)
	var replaceAt time.Time
	if m.size > 1 && oneIn(m.rng, 6) {
		replaceAt = time.Now().Add(upTo(m.rng, d/2))
	}
	for !passed(end) && !m.t.Failed() {
		sleep(m.ctx, upTo(m.rng, gap))
		if passed(replaceAt) {
			replaceAt = time.Time{}
			m.replace(pick(m.rng, m.nodes...))
			continue
		}
		n, lasts := m.victim(), upTo(m.rng, pick(m.rng, time.Second, 6*time.Second))
		pick(m.rng, chosen...)(m, n, lasts)
		m.faults.extend(lasts)
	}
	m.awaitCalm()
}

func (m *nemesis) awaitCalm() { sleep(m.ctx, time.Duration(m.faults.remaining())) }

// A trap reports the next node that receives a request with the key.
type trap struct {
	key    kmsg.Key
	sprung chan *node // capacity 1; later reports are dropped
}

// victim returns a random node, or one that is in the middle of a critical request.
func (m *nemesis) victim() *node {
	n, within := pick(m.rng, m.nodes...), upTo(m.rng, 8*m.net.latency)
	if oneIn(m.rng, 2) {
		return n
	}
	t := &trap{sprung: make(chan *node, 1), key: pick(m.rng,
		kmsg.Produce, kmsg.EndTxn, kmsg.EndTxn, kmsg.WriteTxnMarkers, kmsg.AddPartitionsToTxn,
		kmsg.OffsetCommit, kmsg.TxnOffsetCommit, kmsg.AlterPartition, kmsg.CreateTopics,
		kmsg.ShareAcknowledge, kmsg.WriteShareGroupState, kmsg.ConsumerGroupHeartbeat)}
	m.trap.Store(t)
	select {
	case n = <-t.sprung:
		sleep(m.ctx, within)
	case <-time.After(500 * time.Millisecond):
	}
	return n
}

// disturb applies r for d to the routes that match, except the operator's.
func (m *nemesis) disturb(d time.Duration, r rule, matches func(route) bool) {
	r.until = time.Now().Add(d)
	r.matches = func(r route) bool { return !r.touches(operatorHost) && matches(r) }
	m.net.add(r)
}

func everywhere(route) bool { return true }

// isolate separates a node from the other nodes. Clients still reach it.
func (m *nemesis) isolate(n *node, d time.Duration) {
	port := pick(m.rng, 0, 0, brokerPort, controllerPort)
	m.trace.notef("fault: node %d is isolated for %v (port %d)", n.id, d, port)
	m.disturb(d, rule{stall: true}, func(r route) bool {
		return r.touches(n.id) && r.dialer < operatorHost && (port == 0 || r.port == port)
	})
}

func (m *nemesis) partition(n *node, d time.Duration) {
	other := pick(m.rng, m.nodes...).id
	inside := func(host int) bool {
		return host == n.id || host == other || host >= clientHost && host%2 == 0
	}
	kinds := []struct {
		name    string
		matches func(route) bool
	}{
		{"all traffic", func(r route) bool { return r.touches(n.id) }},
		{"what it sends", func(r route) bool { return r.from == n.id }},
		{"what it receives", func(r route) bool { return r.to == n.id }},
		{"the connections that it dials", func(r route) bool { return r.dialer == n.id }},
		{"one way to the other", func(r route) bool { return r.from == n.id && r.to == other }},
		{"link to the other", func(r route) bool { return r.links(n.id, other) }},
		{"both and some clients", func(r route) bool { return inside(r.from) != inside(r.to) }},
	}
	kind := pick(m.rng, kinds...)
	m.trace.notef("fault: partition of node %d (other: %d) for %v: %s", n.id, other, d, kind.name)
	m.disturb(d, rule{stall: true}, kind.matches)
}

func (m *nemesis) delay(n *node, d time.Duration) {
	most := pick(m.rng, 20*time.Millisecond, 200*time.Millisecond, time.Second)
	m.trace.notef("fault: traffic of node %d is up to %v late for %v", n.id, most, d)
	m.disturb(d, rule{delay: most}, func(r route) bool { return r.touches(n.id) })
}

func (m *nemesis) lose(_ *node, d time.Duration) {
	m.trace.notef("fault: messages are lost for %v", d)
	m.disturb(d, rule{cut: pick(m.rng, 0.01, 0.05, 0.15)}, everywhere)
}

func (m *nemesis) duplicate(_ *node, d time.Duration) {
	m.trace.notef("fault: requests are duplicated for %v", d)
	m.disturb(d, rule{duplicate: 0.3}, func(r route) bool { return r.port == brokerPort })
	m.disturb(d, rule{duplicate: 0.05}, func(r route) bool { return r.port == controllerPort })
}

func (m *nemesis) reset(n *node, _ time.Duration) {
	m.trace.notef("fault: the connections of node %d are reset", n.id)
	m.net.reset(n.id)
}

func (m *nemesis) pause(n *node, d time.Duration) {
	m.trace.notef("fault: node %d pauses for %v", n.id, d)
	n.process.Load().paused.extend(d)
	m.disturb(d, rule{stall: true}, func(r route) bool { return r.touches(n.id) })
}

func (m *nemesis) fillDisk(n *node, d time.Duration) {
	m.trace.notef("fault: the disk of node %d is full for %v", n.id, d)
	n.disk.full.extend(d)
	if oneIn(m.rng, 2) {
		n.disk.raftFull.extend(d)
	}
}

func (m *nemesis) slowDisk(n *node, d time.Duration) {
	m.trace.notef("fault: the disk of node %d is slow for %v", n.id, d)
	n.disk.slow.extend(d)
}

func (s *sim) downFor(d time.Duration) func() { return func() { sleep(s.ctx, d) } }

func (m *nemesis) restart(n *node, d time.Duration) {
	m.trace.notef("fault: node %d stops and is down for %v", n.id, d)
	until := time.Now().Add(d)
	n.process.Load().terminate(ending{downtime: func() { m.downFor(time.Until(until))() }})
}

func (m *nemesis) kill(n *node, d time.Duration) { m.crash(n, ending{downtime: m.downFor(d)}) }

func (m *nemesis) cutPower(n *node, d time.Duration) {
	m.crash(n, ending{powerLoss: m.mayLoseData(), downtime: m.downFor(d)})
}

// mayLoseData reports whether the fault model allows a node to lose its unsynced data now.
func (m *nemesis) mayLoseData() bool {
	if m.lossy && m.whole() == nil {
		m.lossy = false
	}
	allowed := m.flush || !m.lossy
	m.lossy = m.lossy || !m.flush
	return allowed
}

// crash ends a node's process now, or between two of its next disk operations.
func (m *nemesis) crash(n *node, how ending) {
	p := n.process.Load()
	if oneIn(m.rng, 2) {
		p.fuse.Store(m.rng.Int64N(8))
		p.armed.Store(&how)
		sleep(p.ctx, 300*time.Millisecond)
	}
	p.end(how)
}

// crashAll ends all processes at once.
func (m *nemesis) crashAll(_ *node, d time.Duration) {
	m.trace.notef("fault: all nodes crash")
	for _, n := range m.nodes {
		n.process.Load().end(ending{powerLoss: m.flush, downtime: m.downFor(upTo(m.rng, d))})
	}
}

// replace gives a node of a healthy cluster an empty disk, as the manual describes it.
func (m *nemesis) replace(n *node) {
	m.awaitCalm()
	if !m.eventually("the ISRs are whole before a replacement", m.whole) {
		return
	}
	m.trace.notef("fault: node %d is replaced", n.id)
	m.lossy = true
	unregistered := make(chan struct{})
	defer close(unregistered)
	n.process.Load().end(ending{
		powerLoss: oneIn(m.rng, 2), wipe: true, downtime: func() { <-unregistered },
	})
	m.unregister(n)
}

func (m *nemesis) unregister(n *node) {
	m.eventually("the dead node is unregistered", func() error {
		req := &kmsg.UnregisterBrokerRequest{BrokerID: int32(n.id)}
		err := failure(ask[*kmsg.UnregisterBrokerResponse](m.sim, m.next(n).id, req))
		if errors.Is(err, kerr.BrokerIDNotRegistered) {
			return nil // an earlier attempt has succeeded
		}
		return err
	})
}

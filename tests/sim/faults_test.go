package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

// A nemesis injects faults. It is owned by the simulation's main goroutine.
type nemesis struct {
	*sim
	rng     *rand.Rand
	faults  period // until the last fault ends
	lossy   bool   // a replica has lost data, and the ISRs have not been full since
	damaged bool   // likewise, and the data had been synced
}

// A fault affects a node for about d.
type fault func(m *nemesis, n *node, d time.Duration)

// run injects faults for d and returns when the last one has ended.
func (m *nemesis) run(d time.Duration) {
	chosen := slices.DeleteFunc(options(), func(o option) bool {
		return o.inject == nil || !m.on[o.name]
	})
	// These happen once, in a cluster that has recovered.
	var once []func(*node)
	if (m.on["replace"] || m.on["emptied"]) && m.size > 1 {
		once = append(once, m.replace)
	}
	if m.on["put-back"] {
		once = append(once, m.putBack)
	}
	if m.on["clone"] {
		once = append(once, m.startClone)
	}
	if m.on["balancer"] && oneIn(m.rng, 2) {
		once = append(once, m.vanish)
	}
	if m.on["lasting"] {
		p := m.newProbe(coordinators, 300*time.Millisecond)
		once = append(once, func(n *node) { m.checkLasting(p, n) })
	}
	for _, a := range faultScripts() {
		if m.on[a.name] {
			once = append(once, func(n *node) { a.inject(m, n, 0) })
		}
	}
	gap := pick(m.rng, time.Second, 2*time.Second, 4*time.Second)
	end := time.Now().Add(d)
	next := time.Now().Add(upTo(m.rng, d/2))
	for !passed(end) && sleep(m.ctx, upTo(m.rng, gap)) {
		if len(once) > 0 && passed(next) {
			began := time.Now()
			once[0](pick(m.rng, m.nodes()...))
			once = once[1:]
			end = end.Add(time.Since(began) / 2)
		} else if len(chosen) > 0 {
			n := m.victim()
			lasts := upTo(m.rng, pick(m.rng, 50*time.Millisecond, time.Second,
				time.Second, 6*time.Second, 6*time.Second))
			o := pick(m.rng, chosen...)
			m.trace.notef("fault: %s, node %d, %v", o.name, n.id, lasts)
			o.inject(m, n, lasts)
			m.faults.extend(lasts)
		}
	}
	m.awaitHealthy()
}

// absence keeps a node away for long enough that the others compact and delete what it lacks.
func (m *nemesis) absence(n *node, d time.Duration) {
	d += 5 * time.Second
	pick(m.rng, (*nemesis).kill, (*nemesis).restart, (*nemesis).pause, (*nemesis).isolate)(m, n, d)
	m.passTime(d)
}

func (m *nemesis) awaitHealthy() { sleep(m.ctx, time.Duration(m.faults.remaining())) }

// A trap reports the next node that receives a request with the key.
type trap struct {
	key   kmsg.Key
	fired chan *node // capacity 1; later reports are dropped
}

// victim returns a random node, or one that is in the middle of a critical request.
func (m *nemesis) victim() *node {
	n := pick(m.rng, m.nodes()...)
	within := upTo(m.rng, 8*m.net.latency)
	if oneIn(m.rng, 2) {
		return n
	}
	keys := []kmsg.Key{
		kmsg.Produce, kmsg.EndTxn, kmsg.EndTxn, kmsg.WriteTxnMarkers, kmsg.AddPartitionsToTxn,
		kmsg.OffsetCommit, kmsg.TxnOffsetCommit, kmsg.AlterPartition, kmsg.CreateTopics,
		kmsg.ShareAcknowledge, kmsg.WriteShareGroupState, kmsg.ConsumerGroupHeartbeat,
	}
	for _, c := range m.enabledChanges() {
		keys = append(keys, c.critical...)
	}
	t := &trap{fired: make(chan *node, 1), key: pick(m.rng, keys...)}
	m.trap.Store(t)
	select {
	case n = <-t.fired:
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
	m.trace.notef("on port %d", port)
	m.disturb(d, rule{stall: true}, func(r route) bool {
		return r.touches(n.id) && r.dialer < operatorHost && (port == 0 || r.port == port)
	})
}

func (m *nemesis) partition(n *node, d time.Duration) {
	other := pick(m.rng, m.nodes()...).id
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
	m.trace.notef("%s (other: %d)", kind.name, other)
	m.disturb(d, rule{stall: true}, kind.matches)
}

func (m *nemesis) delay(n *node, d time.Duration) {
	most := pick(m.rng, 20*time.Millisecond, 200*time.Millisecond, time.Second)
	m.disturb(d, rule{delay: most}, func(r route) bool { return r.touches(n.id) })
}

func (m *nemesis) lose(_ *node, d time.Duration) {
	m.disturb(d, rule{cut: pick(m.rng, 0.01, 0.05, 0.15)}, everywhere)
}

func (m *nemesis) duplicate(_ *node, d time.Duration) {
	m.disturb(d, rule{duplicate: 0.3}, func(r route) bool {
		return r.port == brokerPort && !slices.Contains(m.unrepeated, r.dialer)
	})
	m.disturb(d, rule{duplicate: 0.05}, func(r route) bool { return r.port == controllerPort })
}

func (m *nemesis) reset(n *node, _ time.Duration) {
	m.net.reset(n.id)
}

func (m *nemesis) pause(n *node, d time.Duration) {
	n.process.Load().paused.extend(d)
	m.disturb(d, rule{stall: true}, func(r route) bool { return r.touches(n.id) })
}

// fillLogDirs leaves room for the metadata.
func (m *nemesis) fillLogDirs(n *node, d time.Duration) { n.disk.full.extend(d) }

func (m *nemesis) slowDisk(n *node, d time.Duration) {
	n.disk.slow.extend(d)
}

func (s *sim) downFor(d time.Duration) func() { return func() { sleep(s.ctx, d) } }

func (m *nemesis) restart(n *node, d time.Duration) {
	until := time.Now().Add(d)
	n.process.Load().terminate(ending{downtime: func() { m.downFor(time.Until(until))() }})
}

func (m *nemesis) kill(n *node, d time.Duration) { m.crash(n, ending{downtime: m.downFor(d)}) }

func (m *nemesis) cutPower(n *node, d time.Duration) {
	m.crash(n, ending{powerLoss: m.mayLoseData(), downtime: m.downFor(d)})
}

// mayLoseData reports whether the fault model allows a node to lose its unsynced data now.
func (m *nemesis) mayLoseData() bool {
	if m.lossy && m.checkHealthy() == nil {
		m.lossy = false
		m.damaged = false
	}
	allowed := m.on["flush"] && !m.damaged || !m.lossy
	m.lossy = m.lossy || !m.on["flush"]
	return allowed
}

// crash ends a node's process now, or between two of its next disk operations.
func (m *nemesis) crash(n *node, how ending) {
	p := n.process.Load()
	if oneIn(m.rng, 2) {
		p.opsUntilCrash.Store(m.rng.Int64N(8))
		p.armed.Store(&how)
		sleep(p.ctx, 300*time.Millisecond)
	}
	p.end(how)
}

// crashAll ends all processes at once.
func (m *nemesis) crashAll(_ *node, d time.Duration) {
	powerLoss := m.on["flush"] && m.mayLoseData()
	for _, n := range m.nodes() {
		n.process.Load().end(ending{powerLoss: powerLoss, downtime: m.downFor(upTo(m.rng, d))})
	}
}

// replace gives a node of a healthy cluster an empty disk, as the manual describes it.
func (m *nemesis) replace(n *node) {
	m.awaitHealthy()
	if !m.awaitWhole("the ISRs are full before a replacement") {
		return
	}
	m.trace.notef("fault: node %d is replaced", n.id)
	defer m.rest()()
	m.lossy = true
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	n.process.Load().end(ending{
		powerLoss: oneIn(m.rng, 2), wipe: true, downtime: func() { <-released },
	})
	if m.on["emptied"] && n.has("broker") && !n.removed.Load() {
		m.runEmptied(n)
	}
	if !n.has("controller") && oneIn(m.rng, 2) {
		return // an observer needs no confirmation
	}
	m.unregister(n)
	if m.image().Features()[cluster.KRaftVersion] > 0 {
		m.setVote(n, false)
		release()
		m.setVote(n, n.id <= firstVoters)
	}
}

func (m *nemesis) setVote(n *node, votes bool) {
	m.eventually(fmt.Sprintf("node %d votes: %t", n.id, votes), func() error {
		q, err := m.describeQuorum(m.next(n).id)
		if err == nil && q.votes(n) != votes {
			err = cmp.Or(m.toggleVote(m.next(n).id, q, n), errors.New("not yet confirmed"))
		}
		return err
	})
}

func (m *nemesis) unregister(n *node) {
	m.eventually("the dead node is unregistered", func() error {
		return m.unregisterNode(m.next(n).id, n)
	})
}

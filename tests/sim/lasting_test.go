package sim

import (
	"slices"
	"time"
)

// A lastingFault is a fault of one node that must not stop the others, however long it lasts.
type lastingFault struct {
	name   string
	oneIn  int           // of the seeds mix it with other faults
	goal   time.Duration // within which writes and commits resume, with the default settings
	inject fault
}

const (
	silenceGoal          = 1500 * time.Millisecond
	silentControllerGoal = 2 * time.Second
	diskGoal             = 3 * time.Second
	networkGoal          = 5 * time.Second

	// suspicionSlack is what a short silence adds to the node's next suspicion timeouts.
	suspicionSlack = 1200 * time.Millisecond
)

var lastingFaults = []lastingFault{
	{"killed", 12, silenceGoal, func(m *nemesis, n *node, d time.Duration) {
		n.process.Load().end(ending{downtime: m.downFor(d)})
	}},
	{"powered-off", 12, silenceGoal, func(m *nemesis, n *node, d time.Duration) {
		n.process.Load().end(ending{powerLoss: m.mayLoseData(), downtime: m.downFor(d)})
	}},
	{"paused", 3, silenceGoal, (*nemesis).pause},
	{"cut-off", 12, silenceGoal, drop(func(r route, id, _ int) bool { return r.touches(id) })},
	{"cannot-send", 12, silenceGoal, drop(func(r route, id, _ int) bool { return r.from == id })},

	{"disk-hangs", 5, diskGoal, func(_ *nemesis, n *node, d time.Duration) {
		n.disk.hung.extend(d)
	}},
	{"syncs-hang", 12, diskGoal, func(_ *nemesis, n *node, d time.Duration) {
		n.disk.syncsHung.extend(d)
	}},
	{"disk-full", 6, diskGoal, func(_ *nemesis, n *node, d time.Duration) {
		n.disk.full.extend(d)
		n.disk.raftFull.extend(d)
	}},
	{"writes-fail", 12, diskGoal, func(m *nemesis, n *node, d time.Duration) {
		n.disk.only.Store(nil)
		m.failDisk(n, &n.disk.failing, d)
	}},
	{"reads-fail", 12, diskGoal, func(m *nemesis, n *node, d time.Duration) {
		n.disk.only.Store(nil)
		m.failDisk(n, &n.disk.unreadable, d)
	}},
	{"disk-slow", 4, networkGoal, (*nemesis).slowDisk},

	{"cannot-receive", 12, networkGoal, drop(func(r route, id, _ int) bool { return r.to == id })},
	{"cannot-dial", 12, networkGoal, drop(func(r route, id, _ int) bool { return r.dialer == id })},
	{"cannot-be-dialed", 12, networkGoal, dropInbound(0)},
	{"broker-port-drops", 12, networkGoal, dropInbound(brokerPort)},
	{"controller-port-drops", 12, networkGoal, dropInbound(controllerPort)},
	{"link-cut", 12, networkGoal, drop(func(r route, id, peer int) bool {
		return r.links(id, peer)
	})},
	{"link-cut-outbound", 12, networkGoal, drop(func(r route, id, peer int) bool {
		return r.from == id && r.to == peer
	})},
	{"link-cut-inbound", 12, networkGoal, drop(func(r route, id, peer int) bool {
		return r.from == peer && r.to == id
	})},
	{"link-slow", 12, networkGoal, func(m *nemesis, n *node, d time.Duration) {
		peer := m.next(n).id
		m.disturb(d, rule{delay: 2 * slowdown * time.Millisecond}, func(r route) bool {
			return r.links(n.id, peer)
		})
	}},
	{"misdirected", 6, networkGoal, (*nemesis).misdirect},
}

// checkLasting gives a node of a healthy cluster one fault, and checks progress while it lasts.
func (m *nemesis) checkLasting(p *probe, n *node) {
	candidates := slices.DeleteFunc(slices.Clone(lastingFaults), func(f lastingFault) bool {
		return *onlyFlag != "" && !slices.Contains(namedOptions(), f.name)
	})
	m.awaitHealthy()
	if len(candidates) == 0 || !m.awaitWhole("the ISRs are full before a fault") {
		return
	}
	sleep(m.ctx, 2*time.Second) // for the preferred leaders and the coordinators
	if oneIn(m.rng, 3) {
		n = m.node(int32(m.controller()))
	}
	f := m.lastingFault(candidates)
	// A transaction of the probe takes about thirty round trips.
	goal := f.goalFor(n.id == m.controller()) + p.interval + 100*m.net.latency + suspicionSlack
	d := goal + 3*time.Second
	m.trace.notef("fault: %s, node %d, %v, with a check of progress", f.name, n.id, d)
	f.inject(m, n, d)
	m.faults.extend(d)
	if _, err := p.watch(n, d, goal); err != nil {
		m.failf("while node %d has the fault %s: %v", n.id, f.name, err)
	}
}

// lastingFault depends only on the seed's number, so each has its seeds whatever their histories.
func (s *sim) lastingFault(candidates []lastingFault) lastingFault {
	return candidates[s.seed%uint64(len(candidates))]
}

func (f lastingFault) goalFor(controller bool) time.Duration {
	if controller {
		return max(f.goal, silentControllerGoal)
	}
	return f.goal
}

// drop returns a fault that holds back the traffic that matches. peer is the node after id.
func drop(matches func(r route, id, peer int) bool) fault {
	return func(m *nemesis, n *node, d time.Duration) {
		peer := m.next(n).id
		m.disturb(d, rule{stall: true}, func(r route) bool { return matches(r, n.id, peer) })
	}
}

// dropInbound returns a fault that affects the connections to a port of a node, or to all for 0.
func dropInbound(port int) fault {
	return drop(func(r route, id, _ int) bool {
		return r.touches(id) && r.dialer != id && (port == 0 || r.port == port)
	})
}

// misdirect makes a node's name point to the next node. Connections that are dialed meanwhile stay
// there afterwards. It spares the clients, which do not check who answers.
func (m *nemesis) misdirect(n *node, d time.Duration) {
	m.disturb(d, rule{redirect: m.next(n).id}, func(r route) bool {
		return r.to == n.id && r.dialer != n.id && r.dialer < operatorHost
	})
	m.net.reset(n.id)
}

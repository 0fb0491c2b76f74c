package sim

import "time"

// A lastingFault is a fault of one node that must not stop the others, however long it lasts.
type lastingFault struct {
	name   string
	goal   time.Duration // within which writes and commits resume, with the default settings
	inject fault
}

const (
	silenceGoal           = 1500 * time.Millisecond
	silentControllerGoal  = 2 * time.Second
	diskGoal, networkGoal = 3 * time.Second, 5 * time.Second
)

var lastingFaults = []lastingFault{
	{"killed", silenceGoal, func(m *nemesis, n *node, d time.Duration) {
		n.process.Load().end(ending{downtime: m.downFor(d)})
	}},
	{"powered-off", silenceGoal, func(m *nemesis, n *node, d time.Duration) {
		n.process.Load().end(ending{powerLoss: m.mayLoseData(), downtime: m.downFor(d)})
	}},
	{"paused", silenceGoal, (*nemesis).pause},
	{"cut-off", silenceGoal, drop(func(r route, id, _ int) bool { return r.touches(id) })},
	{"cannot-send", silenceGoal, drop(func(r route, id, _ int) bool { return r.from == id })},

	{"disk-hangs", diskGoal, func(_ *nemesis, n *node, d time.Duration) { n.disk.hung.extend(d) }},
	{"syncs-hang", diskGoal, func(_ *nemesis, n *node, d time.Duration) {
		n.disk.syncsHung.extend(d)
	}},
	{"disk-full", diskGoal, func(_ *nemesis, n *node, d time.Duration) {
		n.disk.full.extend(d)
		n.disk.raftFull.extend(d)
	}},
	{"writes-fail", diskGoal, func(_ *nemesis, n *node, d time.Duration) {
		n.disk.only.Store(nil)
		n.disk.failing.extend(d)
	}},
	{"reads-fail", diskGoal, func(_ *nemesis, n *node, d time.Duration) {
		n.disk.only.Store(nil)
		n.disk.unreadable.extend(d)
	}},
	{"disk-slow", networkGoal, (*nemesis).slowDisk},

	{"cannot-receive", networkGoal, drop(func(r route, id, _ int) bool { return r.to == id })},
	{"cannot-dial", networkGoal, drop(func(r route, id, _ int) bool { return r.dialer == id })},
	{"cannot-be-dialed", networkGoal, dropInbound(0)},
	{"broker-port-drops", networkGoal, dropInbound(brokerPort)},
	{"controller-port-drops", networkGoal, dropInbound(controllerPort)},
	{"link-cut", networkGoal, drop(func(r route, id, peer int) bool { return r.links(id, peer) })},
	{"link-cut-outbound", networkGoal, drop(func(r route, id, peer int) bool {
		return r.from == id && r.to == peer
	})},
	{"link-cut-inbound", networkGoal, drop(func(r route, id, peer int) bool {
		return r.from == peer && r.to == id
	})},
	{"link-slow", networkGoal, func(m *nemesis, n *node, d time.Duration) {
		peer := m.next(n).id
		m.disturb(d, rule{delay: 2 * slowdown * time.Millisecond}, func(r route) bool {
			return r.links(n.id, peer)
		})
	}},
	{"misdirected", networkGoal, (*nemesis).misdirect},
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
// there afterwards.
func (m *nemesis) misdirect(n *node, d time.Duration) {
	m.trace.notef("fault: the name of node %d points to node %d for %v", n.id, m.next(n).id, d)
	m.disturb(d, rule{redirect: m.next(n).id}, func(r route) bool {
		return r.to == n.id && r.dialer != n.id
	})
	m.net.reset(n.id)
}

func (s *sim) next(n *node) *node { return s.nodes[n.id%s.size] }

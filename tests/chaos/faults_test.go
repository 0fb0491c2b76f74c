//go:build chaos

package chaos

import (
	"time"

	"oncelog/tests/brokertest"
)

// A fault affects the first of the shuffled nodes, or more, for d. It ends with all nodes ready.
type fault struct {
	name   string
	weight int
	apply  func(r *run, nodes []*brokertest.Node, d time.Duration)
}

var faults = append(degradationFaults(), []fault{
	{"kill", 4, func(r *run, nodes []*brokertest.Node, d time.Duration) {
		r.kill(nodes[0])
		r.wait(d)
		r.start()
	}},
	{"stop", 2, func(r *run, nodes []*brokertest.Node, d time.Duration) {
		nodes[0].Stop()
		r.network.refuse(nodes[0].ID())
		r.wait(d)
		r.start()
	}},
	{"reset", 2, func(r *run, nodes []*brokertest.Node, d time.Duration) {
		for range 10 {
			r.network.reset(nodes[0].ID())
			r.wait(d / 10)
		}
	}},
	{"kill-two", 1, func(r *run, nodes []*brokertest.Node, d time.Duration) {
		for _, n := range nodes[:2] {
			r.kill(n)
			r.wait(d / 2)
		}
		r.start()
	}},
	{"kill-all", 1, func(r *run, nodes []*brokertest.Node, d time.Duration) {
		for _, n := range nodes {
			r.network.refuse(n.ID())
		}
		r.cluster.Kill()
		r.wait(d)
		r.start()
	}},
}...)

func (r *run) kill(n *brokertest.Node) {
	r.network.refuse(n.ID())
	n.Kill()
}

// start starts the nodes that are not running and blocks until all are ready.
func (r *run) start() {
	for _, n := range r.cluster.Nodes {
		if !n.Running() {
			n.Launch()
			r.network.open(n)
		}
	}
	for _, n := range r.cluster.Nodes {
		n.WaitReady()
	}
}

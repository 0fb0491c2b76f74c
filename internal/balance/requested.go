package balance

import (
	"cmp"
	"slices"
)

// An operator's plan differs from the balancer's in three ways:
//
//   - Factor is exact, so a partition may lose replicas.
//   - A partition that changes leaves the cordoned nodes, because the controller refuses a client's
//     reassignment that names such a node (KIP-1066).
//   - A partition that changes also gets a new preferred leader, because no later plan follows.

// prepare drops the surplus replicas of p, and replaces its cordoned replicas if p may change.
func (pl *planner) prepare(p *placement, balances bool) {
	changes := balances || len(p.on) != p.Factor ||
		slices.ContainsFunc(p.on, func(n *node) bool { return n.Draining })
	for len(p.on) > p.Factor {
		pl.drop(p, p.leastNeeded())
	}
	for i, n := range p.on {
		if !changes || !n.Cordoned || n.Draining {
			continue
		}
		if to, cause := pl.successor(p, i); to != nil {
			pl.put(p, i, to, Drain)
		} else {
			pl.waits = append(pl.waits, Wait{p.index, n.ID, Drain, cause})
		}
	}
}

// leastNeeded returns the position of the replica to drop first. It prefers a replica that would
// have to move anyway. It keeps the leader and the ISR if it can, so that nothing must catch up.
func (p *placement) leastNeeded() int {
	leaves := func(n *node) bool { return n.Draining || n.Cordoned }
	lags := func(n *node) bool { return !slices.Contains(p.ISR, n.ID) }
	best := 0
	for i, a := range p.on {
		b := p.on[best]
		order := cmp.Or(first(leaves(a), leaves(b)), first(a.ID != p.Leader, b.ID != p.Leader),
			first(lags(a), lags(b)), cmp.Compare(p.inRack(b, best), p.inRack(a, i)),
			cmp.Compare(b.ofTopic, a.ofTopic), cmp.Compare(b.fullness(), a.fullness()),
			cmp.Compare(b.replicas, a.replicas))
		if order < 0 {
			best = i
		}
	}
	return best
}

func (pl *planner) drop(p *placement, i int) {
	n := p.on[i]
	n.bytes -= p.Bytes
	n.replicas--
	n.ofTopic--
	p.on = slices.Delete(p.on, i, i+1)
	p.reason = cmp.Or(p.reason, Factor)
	pl.changes++
}

// chooseLeaders gives each changed partition the preferred leader that leads the fewest other
// partitions of its topic, and then the fewest of all topics.
func (pl *planner) chooseLeaders() {
	led := map[*node]int{}
	for _, p := range pl.partitions {
		led[p.on[0]]++
	}
	for _, ps := range pl.topics {
		ofTopic := map[*node]int{}
		for _, p := range ps {
			ofTopic[p.on[0]]++
		}
		count := func(n *node, delta int) {
			led[n] += delta
			ofTopic[n] += delta
		}
		for _, p := range ps {
			if p.reason == "" {
				continue
			}
			count(p.on[0], -1)
			leader := slices.MinFunc(p.on, func(a, b *node) int {
				return cmp.Or(first(!a.Away, !b.Away), ofTopic[a]-ofTopic[b], led[a]-led[b])
			})
			copy(p.on[1:], p.on[:slices.Index(p.on, leader)])
			p.on[0] = leader
			count(leader, 1)
		}
	}
}

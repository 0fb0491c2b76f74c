package balance

import (
	"cmp"
	"slices"
)

// An operator's plan differs from the balancer's in four ways:
//
//   - Factor is exact, so a partition may lose replicas.
//   - Goals 1 and 2 may fill a node beyond its Room, if no node in a suitable rack has room.
//   - A partition that changes leaves the cordoned nodes, because the controller refuses a client's
//     reassignment that names such a node (KIP-1066).
//   - A partition that changes also gets a new preferred leader, because no later plan follows.
//     With Cluster.Balance every partition may, so that each topic's leaders are spread.

// prepare drops the surplus replicas of p, and replaces its cordoned replicas if p may change.
func (pl *planner) prepare(p *placement, balances bool) {
	necessary := len(p.on) != p.Factor ||
		slices.ContainsFunc(p.on, func(n *node) bool { return n.Draining })
	if !necessary && !(balances && p.movable()) {
		return
	}
	for len(p.on) > p.Factor {
		pl.drop(p, pl.leastNeeded(p))
	}
	for i, n := range p.on {
		if !n.Cordoned || n.Draining {
			continue
		}
		if to, _ := pl.successor(p, i); to == nil && !necessary && p.reason == "" {
			p.stays = true
			return
		}
		if to, cause := pl.necessarySuccessor(p, i); to != nil {
			pl.put(p, i, to, Drain)
		} else {
			pl.waits = append(pl.waits, Wait{p.index, n.ID, Drain, cause})
		}
	}
}

// necessarySuccessor is like successor. But an operator's plan also uses the reserves, for a
// partition that would otherwise wait, or lose a rack. If even the reserves are too small, it takes
// the node with the most free bytes, and the caller of Plan must refuse that.
func (pl *planner) necessarySuccessor(p *placement, i int) (*node, Cause) {
	best, cause := pl.successor(p, i)
	if cause != NoRoom || !pl.requested {
		return best, cause
	}
	free := func(n *node) int64 { return n.Room + n.Reserve }
	var spare *node
	for _, n := range pl.open {
		if slices.Contains(p.on, n) || slices.Contains(p.Replicas, n.ID) || p.fits(n) {
			continue
		}
		if spare == nil || cmp.Or(cmp.Compare(min(free(spare), p.Bytes), min(free(n), p.Bytes)),
			cmp.Compare(p.inRack(n, i), p.inRack(spare, i)),
			cmp.Compare(free(spare), free(n))) < 0 {
			spare = n
		}
	}
	if best == nil || free(spare) >= p.Bytes && p.inRack(spare, i) < p.inRack(best, i) {
		return spare, cause
	}
	return best, cause
}

// leastNeeded returns the position of the replica to drop first. A reassignment cannot complete
// while its target has a node that is away, so such a replica goes first, provided that other nodes
// can replace all replicas that must leave. Next is a replica that must leave anyway. The leader
// stays if it can, then the ISR, which need not catch up, and then the replicas without a Loss.
func (pl *planner) leastNeeded(p *placement) int {
	leaves := func(n *node) bool { return n.Draining || n.Cordoned }
	spare := 0
	for _, n := range pl.open {
		if !slices.Contains(p.Replicas, n.ID) {
			spare++
		}
	}
	for _, n := range p.on {
		if leaves(n) {
			spare--
		}
	}
	blocks := func(n *node) bool { return n.Away && spare >= 0 }
	lags := func(n *node) bool { return !slices.Contains(p.ISR, n.ID) }
	best := 0
	for i, a := range p.on {
		b := p.on[best]
		order := cmp.Or(first(blocks(a), blocks(b)), first(leaves(a), leaves(b)),
			first(a.Away, b.Away), first(a.ID != p.Leader, b.ID != p.Leader),
			first(lags(a), lags(b)), cmp.Compare(p.loss(b), p.loss(a)),
			cmp.Compare(p.inRack(b, best), p.inRack(a, i)),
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

// chooseLeaders gives each selected partition the preferred leader that leads the fewest other
// partitions of its topic, and then the fewest of all topics. The current leader wins a tie.
func (pl *planner) chooseLeaders(selected func(*placement) bool) {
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
		for i := range ps {
			p := &ps[i]
			if !selected(p) {
				continue
			}
			count(p.on[0], -1)
			leader := slices.MinFunc(p.on, func(a, b *node) int {
				return cmp.Or(p.byLoss(a, b), ofTopic[a]-ofTopic[b], led[a]-led[b])
			})
			if leader != p.on[0] {
				p.reason = cmp.Or(p.reason, Leaders)
			}
			p.prefer(leader)
			count(leader, 1)
		}
	}
}

// spreadLeadersOfTopics spreads each topic's leaders, as far as goal 5 allows. Goal 5 may undo a
// part of that, so a round counts only if its result is better. So a second plan changes nothing.
func (pl *planner) spreadLeadersOfTopics() {
	for cost := pl.leaderSkew(); ; {
		before := slices.Clone(pl.partitions)
		for i := range before {
			before[i].on = slices.Clone(before[i].on)
		}
		pl.chooseLeaders((*placement).movable)
		pl.balanceLeaders()
		next := pl.leaderSkew()
		if next >= cost {
			copy(pl.partitions, before)
			return
		}
		cost = next
	}
}

// leaderSkew returns the sum of squares of the partitions that each node leads in each topic.
func (pl *planner) leaderSkew() (sum int) {
	led := map[*node]int{}
	for _, ps := range pl.topics {
		clear(led)
		for _, p := range ps {
			sum += 2*led[p.on[0]] + 1
			led[p.on[0]]++
		}
	}
	return sum
}

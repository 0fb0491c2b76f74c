package balance

import (
	"cmp"
	"math"
	"slices"
)

const (
	// Balancing starts at twice the tolerance from a node's share, and stops at the tolerance.
	tolerance = 0.05
	// minTolerance keeps a cluster with little data from moving it for its bytes.
	minTolerance = 16 << 20
	// IdleRate is the traffic that counts as much as leading one more partition.
	IdleRate = 32 << 10
	// maxRounds bounds the time of one plan. The next one continues.
	maxRounds = 4
)

// A gauge holds what a node should have of some quantity.
type gauge struct{ share, tolerance float64 }

// cost returns the square of what an amount lies outside the tolerance, relative to the share.
func (g gauge) cost(amount int64) float64 {
	excess := max(math.Abs(float64(amount)-g.share)-g.tolerance, 0)
	return excess * excess / max(g.share, 1)
}

func (g gauge) startsAt(amount int64) bool {
	return math.Abs(float64(amount)-g.share) > 2*g.tolerance
}

// gain returns by how much the cost of the disks' fill falls if bytes move.
func gain(from, to *node, bytes int64) float64 {
	return from.fill.cost(from.bytes) + to.fill.cost(to.bytes) -
		(from.fill.cost(from.bytes-bytes) + to.fill.cost(to.bytes+bytes))
}

// balanceReplicas pursues goal 4. Topics come first, because their reassignments also balance most
// of the bytes.
func (pl *planner) balanceReplicas(balancingDisks bool) {
	var bytes, capacity, replicas float64
	for _, n := range pl.open {
		bytes += float64(n.bytes)
		capacity += float64(n.Capacity)
		replicas += float64(n.replicas)
	}
	for _, n := range pl.open {
		share := bytes * float64(n.Capacity) / capacity
		n.fill = gauge{share, max(tolerance*share, minTolerance)}
		balancingDisks = balancingDisks || n.fill.startsAt(n.bytes)
	}
	slack := max(1, int64(2*tolerance*replicas)/int64(len(pl.open)))
	why := Spread
	if balancingDisks {
		why = Fill
	}
	for round, before := 0, -1; round < pl.rounds && pl.changes > before; round++ {
		before = pl.changes
		pl.eachTopic(func(ps []placement) { pl.balanceTopic(ps, slack, why) })
		for _, exact := range []bool{true, false} {
			if balancingDisks && !pl.deferred {
				pl.balanceDisks(exact)
			}
		}
	}
}

// accepts reports whether the replica at position i may move to n without harm to goal 3. A replica
// that the plan has dropped may return, unless it risks records.
func (p *placement) accepts(n *node, i int) bool {
	suits := p.fits(n)
	if slices.Contains(p.Replicas, n.ID) {
		suits = p.loss(n) == NoLoss
	}
	return suits && !slices.Contains(p.on, n) && p.inRack(n, i) <= p.inRack(p.on[i], i)
}

// before reports whether n needs a replica of the topic more than other, which may be nil.
func (n *node) before(other *node) bool {
	return other == nil || n.ofTopic < other.ofTopic ||
		n.ofTopic == other.ofTopic && n.replicas < other.replicas
}

// A takersKey is all on which node.takers depends. It lasts, because most searches find no
// reassignment.
type takersKey struct {
	topic   *placement // its first
	changes int
	cheap   bool
}

// balanceTopic moves replicas to nodes that have fewer of the topic. If the difference is only one,
// the replica must be cheap to move, and that node must have fewer of all topics by more than
// slack. The nodes with the most give first, so that none gives and then receives.
func (pl *planner) balanceTopic(ps []placement, slack int64, why Reason) {
	total := int64(0)
	least := int64(math.MaxInt64)
	fewest := int64(math.MaxInt64)
	for _, n := range pl.open {
		total += n.ofTopic
		least = min(least, n.ofTopic)
		fewest = min(fewest, n.replicas)
	}
	mean := total / int64(len(pl.open))
	step := max(2, 1+int64(2*tolerance*float64(mean)))
	improves := func(cheap bool, from *node, ofTopic, replicas int64) bool {
		return from.ofTopic-ofTopic >= step ||
			cheap && from.ofTopic > ofTopic && from.replicas-replicas > slack
	}
	for _, keep := range slices.Compact([]int64{mean + 1, mean, 0}) {
		for j := range ps {
			p := &ps[j]
			cheap := p.Bytes < minTolerance && !p.Internal
			for i, from := range p.on {
				if from.ofTopic <= keep || !improves(cheap, from, least, fewest) || !from.open() ||
					!p.movable() {
					continue
				}
				if key := (takersKey{&ps[0], pl.changes, cheap}); from.takersFor != key {
					from.takers = from.takers[:0]
					from.takersFor = key
					for _, n := range pl.open {
						if improves(cheap, from, n.ofTopic, n.replicas) {
							from.takers = append(from.takers, n)
						}
					}
				}
				var best *node
				for _, n := range from.takers {
					if n.before(best) && p.accepts(n, i) && gain(from, n, p.Bytes) >= 0 {
						best = n
					}
				}
				if best != nil {
					pl.put(p, i, best, why)
				}
			}
		}
	}
}

// balanceDisks moves replicas from nodes above their share to those below it. If exact is set, no
// node passes its share by more than the tolerance. Otherwise a reassignment must be clearly worth
// its copy.
func (pl *planner) balanceDisks(exact bool) {
	under := slices.DeleteFunc(slices.Clone(pl.open),
		func(n *node) bool { return float64(n.bytes) >= n.fill.share })
	if !slices.ContainsFunc(pl.open, func(n *node) bool { return n.fill.cost(n.bytes) > 0 }) {
		return
	}
	pl.eachTopic(func(ps []placement) {
		for j := range ps {
			p := &ps[j]
			for i, from := range p.on {
				surplus := float64(from.bytes) - from.fill.share
				if p.Bytes == 0 || surplus <= 0 || !from.open() || !p.movable() ||
					exact && float64(p.Bytes) > surplus+from.fill.tolerance {
					continue
				}
				var best *node
				for _, n := range under {
					lack := n.fill.share - float64(n.bytes)
					if surplus <= from.fill.tolerance && lack <= n.fill.tolerance ||
						exact && float64(p.Bytes) > lack+n.fill.tolerance ||
						best != nil && n.fullness() >= best.fullness() {
						continue
					}
					if gain(from, n, p.Bytes) > 0 && gain(from, n, p.Bytes+p.Bytes/4) > 0 &&
						p.accepts(n, i) {
						best = n
					}
				}
				if best != nil {
					pl.put(p, i, best, Fill)
				}
			}
		}
	})
}

// balanceLeaders pursues goal 5.
func (pl *planner) balanceLeaders() {
	led := map[*node]int64{}
	total := int64(0)
	weight := func(p *placement) int64 { return 1 + p.Rate/IdleRate }
	for i := range pl.partitions {
		p := &pl.partitions[i]
		led[p.on[0]] += weight(p)
		total += weight(p)
	}
	share := float64(total) / float64(len(pl.nodes))
	g := gauge{share, max(tolerance*share, 0.5)}
	if !slices.ContainsFunc(pl.nodes, func(n *node) bool { return g.startsAt(led[n]) }) {
		return
	}
	for round, before := 0, -1; round < pl.rounds && pl.changes > before; round++ {
		before = pl.changes
		for j := range pl.partitions {
			p := &pl.partitions[j]
			best := 0
			for i, n := range p.on {
				if led[n] < led[p.on[best]] && !n.Draining && !n.Away && p.loss(n) == NoLoss {
					best = i
				}
			}
			from := p.on[0]
			to := p.on[best]
			w := weight(p)
			if p.movable() && led[from]-led[to] > w &&
				g.cost(led[from]-w)+g.cost(led[to]+w) < g.cost(led[from])+g.cost(led[to]) {
				led[from] -= w
				led[to] += w
				p.on[0] = to
				p.on[best] = from
				p.reason = cmp.Or(p.reason, Leaders)
				pl.changes++
			}
		}
	}
}

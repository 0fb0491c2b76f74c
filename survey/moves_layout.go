package survey

import (
	"cmp"
	"slices"
)

// replicaBytes is added to the size of each replica, so that empty ones are levelled by number.
const replicaBytes = 1 << 20

// A host is a broker that may get replicas.
type host struct {
	id   int32
	rack string
	// A fenced host keeps its replicas but gets none. The controller refuses any list with a
	// cordoned one, so a partition that changes also leaves it.
	fenced, cordoned bool

	bytes           int64
	inTopic         int // replicas of the current topic
	led, ledInTopic int // partitions whose first replica it has
}

// A placement is a partition and its replicas.
type placement struct {
	TopicPartition
	replicas, isr []int32
	leader        int32
	bytes         int64
	factor        int // the wanted one; 0 leaves the partition alone
}

// A layout places replicas on hosts. It does no I/O, and equal input yields equal output.
type layout struct {
	hosts     []*host // sorted by ID
	byID      map[int32]*host
	rebalance bool
}

// place returns the new replicas of each partition. They are sorted, and there are enough hosts for
// their factors.
//
// A partition keeps as many replicas as it can, so the fewest bytes are copied. It prefers to keep
// its leader, then replicas that are in sync. After that, and for new replicas, the order is: a
// rack with few of its replicas, a host with few of the topic's, a host with few bytes. To
// rebalance, racks and the topic's replicas count before all else.
//
// Only a partition that changes anyway gets another preferred leader. So unless it rebalances, a
// second call with the result changes nothing.
func (l *layout) place(all []placement) [][]int32 {
	lists := make([][]int32, len(all))
	for i, p := range all {
		lists[i] = p.replicas
		l.count(p, p.replicas, 1)
	}
	for first, end := 0, 0; first < len(all); first = end {
		var changing []int
		for _, h := range l.hosts {
			h.inTopic = 0
			h.ledInTopic = 0
		}
		for ; end < len(all) && all[end].Topic == all[first].Topic; end++ {
			l.count(all[end], all[end].replicas, -1)
			l.countInTopic(all[end], all[end].replicas, 1)
			if l.mustChange(all[end]) {
				changing = append(changing, end)
			}
		}
		// Large partitions go first, so that the small ones even out the result.
		slices.SortStableFunc(changing,
			func(a, b int) int { return cmp.Compare(all[b].bytes, all[a].bytes) })
		for _, i := range changing {
			l.countInTopic(all[i], lists[i], -1)
			lists[i] = l.choose(all[i])
			l.countInTopic(all[i], lists[i], 1)
		}
		for _, i := range changing {
			l.countInTopic(all[i], lists[i], -1)
			lists[i] = l.lead(lists[i])
			l.countInTopic(all[i], lists[i], 1)
		}
	}
	return lists
}

// count adds replicas of p to the load of their hosts, or subtracts them if sign is -1.
func (l *layout) count(p placement, replicas []int32, sign int) {
	for i, id := range replicas {
		if h := l.byID[id]; h != nil {
			h.bytes += int64(sign) * (p.bytes + replicaBytes)
			if i == 0 {
				h.led += sign
			}
		}
	}
}

// countInTopic is like count for a partition of the current topic.
func (l *layout) countInTopic(p placement, replicas []int32, sign int) {
	l.count(p, replicas, sign)
	for i, id := range replicas {
		if h := l.byID[id]; h != nil {
			h.inTopic += sign
			if i == 0 {
				h.ledInTopic += sign
			}
		}
	}
}

func (l *layout) mustChange(p placement) bool {
	return p.factor > 0 && (l.rebalance || len(p.replicas) != p.factor ||
		slices.ContainsFunc(p.replicas, func(id int32) bool { return l.byID[id] == nil }))
}

// choose returns the replicas of p: those that it keeps, in their order, and then the new ones.
func (l *layout) choose(p placement) []int32 {
	rank := func(h *host) int {
		switch {
		case h.id == p.leader:
			return 0
		case slices.Contains(p.isr, h.id):
			return 1
		case slices.Contains(p.replicas, h.id):
			return 2
		}
		return 3
	}
	var chosen []int32
	racks := map[string]int{}
	compare := func(a, b *host) int {
		first := rank(a) - rank(b)
		second := cmp.Or(racks[a.rack]-racks[b.rack], a.inTopic-b.inTopic)
		if l.rebalance {
			first, second = second, first
		}
		return cmp.Or(first, second, cmp.Compare(a.bytes, b.bytes))
	}
	for len(chosen) < p.factor {
		var best *host
		for _, h := range l.hosts {
			usable := !h.cordoned && !slices.Contains(chosen, h.id) &&
				(!h.fenced || slices.Contains(p.replicas, h.id))
			if usable && (best == nil || compare(h, best) < 0) {
				best = h
			}
		}
		chosen = append(chosen, best.id)
		racks[best.rack]++
	}
	kept := without(p.replicas, without(p.replicas, chosen))
	return append(kept, without(chosen, kept)...)
}

// lead puts the replica first whose host leads the fewest other partitions.
func (l *layout) lead(replicas []int32) []int32 {
	var best *host
	for _, id := range replicas {
		h := l.byID[id]
		if !h.fenced && (best == nil || cmp.Or(h.ledInTopic-best.ledInTopic, h.led-best.led) < 0) {
			best = h
		}
	}
	if best == nil {
		return replicas
	}
	return append([]int32{best.id}, without(replicas, []int32{best.id})...)
}

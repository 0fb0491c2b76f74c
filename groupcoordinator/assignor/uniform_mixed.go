package assignor

import (
	"cmp"
	"slices"
)

// maxRounds limits the passes of balanceMixed over the topics.
const maxRounds = 16

// balanceMixed is Uniform for differing subscriptions. Members keep what they still subscribe to,
// partitions without owner go to the least loaded subscribers, and then topic after topic evens out
// its subscribers until nothing moves.
func balanceMixed(g Group, order []int32, plans []plan) []Target {
	// Topics with many partitions for each subscriber leave the least choice, so they go first.
	slices.SortFunc(plans, func(a, b plan) int {
		return cmp.Or(
			cmp.Compare(len(b.owners)*len(a.subscribers), len(a.owners)*len(b.subscribers)),
			cmp.Compare(len(a.subscribers), len(b.subscribers)), compareIDs(a.ID, b.ID))
	})
	s := balancer{editor: newEditor(g, order, plans), load: make([]int32, len(order)),
		spare: make([][]int32, len(order)), scratch: make([]int32, len(order))}
	for rank := range order {
		s.load[rank] = int32(s.keep(int32(rank)))
	}
	var shared []*plan
	for i := range plans {
		s.fill(&plans[i])
		if len(plans[i].subscribers) > 1 {
			shared = append(shared, &plans[i])
		}
	}
	lastMoved := 0
	for turn := range maxRounds * len(shared) {
		if turn == lastMoved+len(shared) {
			break
		}
		if s.level(shared[turn%len(shared)]) {
			lastMoved = turn
		}
	}
	return s.finish()
}

// A balancer evens out the subscribers of one topic at a time. It sorts them by ascending load. The
// light end of that row receives partitions in sweeps from left to right, and the heavy end
// releases them in sweeps from right to left. Each sweep moves an end's load by one towards the
// middle, and the members with that load join the end.
type balancer struct {
	*editor
	load    []int32   // partitions of all topics, by rank
	spare   [][]int32 // the partitions of the topic that a member can still give, by rank
	scratch []int32
	keys    []uint64

	row                  []int32 // ranks
	low, high            int32   // the levels of the two ends
	taker, lightEnd      int     // row[taker:lightEnd] is the rest of the light end's sweep
	heavyStart, heavyEnd int     // the heavy end; members behind it have nothing to give
	giver                int     // row[heavyStart:giver] is the rest of the heavy end's sweep
}

func (s *balancer) sortByLoad(p *plan) {
	s.keys = s.keys[:0]
	s.row = s.row[:0]
	for _, rank := range p.subscribers {
		s.keys = append(s.keys, uint64(s.load[rank])<<32|uint64(rank))
	}
	slices.Sort(s.keys)
	for _, key := range s.keys {
		s.row = append(s.row, int32(uint32(key)))
	}
	n := len(s.row)
	s.low = s.load[s.row[0]] - 1
	s.high = s.load[s.row[n-1]] + 1
	s.taker = 0
	s.lightEnd = 0
	s.heavyStart = n
	s.heavyEnd = n
	s.giver = n
}

// lightest returns the member that takes the next partition.
func (s *balancer) lightest() int32 {
	if s.taker == s.lightEnd {
		s.taker = 0
		s.low++
		for s.lightEnd < len(s.row) && s.load[s.row[s.lightEnd]] == s.low {
			s.lightEnd++
		}
	}
	s.taker++
	return s.row[s.taker-1]
}

// heaviest returns the member that gives the next partition, or noOwner.
func (s *balancer) heaviest() int32 {
	for s.heavyEnd > 0 {
		if s.giver == s.heavyStart {
			s.giver = s.heavyEnd
			s.high--
			if s.heavyStart == s.heavyEnd {
				s.high = s.load[s.row[s.heavyStart-1]]
			}
			for s.heavyStart > 0 && s.load[s.row[s.heavyStart-1]] == s.high {
				s.heavyStart--
			}
		}
		s.giver--
		rank := s.row[s.giver]
		if len(s.spare[rank]) > 0 {
			return rank
		}
		s.heavyEnd--
		s.row[s.giver] = s.row[s.heavyEnd]
		s.row[s.heavyEnd] = rank
	}
	return noOwner
}

// fill gives the partitions without owner to the lightest subscribers.
func (s *balancer) fill(p *plan) {
	if !slices.Contains(p.owners, noOwner) {
		return
	}
	s.sortByLoad(p)
	for partition, owner := range p.owners {
		if owner == noOwner {
			rank := s.lightest()
			s.move(p, int32(partition), rank)
			s.load[rank]++
		}
	}
}

// level moves partitions from heavy to light subscribers, the highest numbers first, while that
// reduces their difference. It reports whether it moved any.
func (s *balancer) level(p *plan) (moved bool) {
	least := s.load[p.subscribers[0]]
	most := int32(0)
	for _, rank := range p.subscribers {
		least = min(least, s.load[rank])
		most = max(most, s.load[rank])
		s.spare[rank] = nil
	}
	if most-least <= 1 {
		return false
	}
	s.sortByLoad(p)
	p.lists(s.scratch, func(rank int32, partitions []int32) { s.spare[rank] = partitions })
	for {
		from := s.heaviest()
		if from == noOwner {
			return moved
		}
		to := s.lightest()
		if s.high-s.low <= 1 {
			return moved
		}
		last := len(s.spare[from]) - 1
		s.move(p, s.spare[from][last], to)
		s.spare[from] = s.spare[from][:last]
		s.load[from]--
		s.load[to]++
		moved = true
	}
}

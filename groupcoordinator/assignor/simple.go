package assignor

import (
	"cmp"
	"slices"
)

// Simple assigns the assignable partitions of a share group so that every partition has a member
// and every member a partition. With more members than partitions, members share partitions. Equal
// subscriptions are balanced over all topics together, differing ones topic by topic.
func Simple(g Group) []Assignment {
	order := g.hashOrder()
	plans := g.plans(order)
	slices.SortFunc(plans, func(a, b plan) int { return cmp.Compare(a.Name, b.Name) })
	result := make([]Assignment, len(order))
	if !g.Homogeneous {
		for i := range plans {
			share(g, order, plans[i:i+1], result)
		}
	} else if len(plans) > 0 {
		share(g, order, plans, result)
	}
	return g.settle(result)
}

// A slot is a partition: the index of its topic's plan, and its number.
type slot struct{ plan, partition int32 }

// A pool is the partitions of topics with the same subscribers, numbered in one sequence.
type pool struct {
	slots   []slot
	sharing int       // how many members a partition should have
	holders []int     // how many it has
	held    [][]int32 // indexes into slots, by subscriber
}

// share adds to result the partitions of topics with the same subscribers.
func share(g Group, order []int32, plans []plan, result []Assignment) {
	var p pool
	index := make(map[TopicID]*plan, len(plans))
	for i := range plans {
		index[plans[i].ID] = &plans[i]
		for _, partition := range g.Assignable[plans[i].ID] {
			// Here the owner of a partition is its place in the pool.
			if plans[i].claim(partition, int32(len(p.slots))) {
				p.slots = append(p.slots, slot{int32(i), partition})
			}
		}
	}
	if len(p.slots) == 0 {
		return
	}
	subscribers := plans[0].subscribers
	p.sharing = ceilDiv(len(subscribers), len(p.slots))
	p.holders = make([]int, len(p.slots))
	p.held = make([][]int32, len(subscribers))
	for i, rank := range subscribers {
		current := g.Members[order[rank]].Assignment
		places := make([]int32, 0, p.quota(i))
		if len(plans) == 1 {
			places = plans[0].places(places, current[plans[0].ID])
		} else {
			for id, partitions := range current {
				if topic := index[id]; topic != nil {
					places = topic.places(places, partitions)
				}
			}
			slices.Sort(places)
		}
		p.keep(i, places)
	}
	p.deal()
	for i, places := range p.held {
		slices.Sort(places)
		for len(places) > 0 { // a run of one topic's places becomes its list of partitions
			topic := p.slots[places[0]].plan
			n := 0
			for ; n < len(places) && p.slots[places[n]].plan == topic; n++ {
				places[n] = p.slots[places[n]].partition
			}
			result[order[subscribers[i]]].put(plans[topic].ID, places[:n])
			places = places[n:]
		}
	}
}

// places appends the places in the pool of those partitions that have one.
func (p *plan) places(places, partitions []int32) []int32 {
	for _, partition := range partitions {
		if partition >= 0 && partition < p.Partitions && p.owners[partition] != noOwner {
			places = append(places, p.owners[partition])
		}
	}
	return places
}

// quota is the number of partitions of subscriber i. The quotas add up to sharing for each slot.
func (p *pool) quota(i int) int {
	total := p.sharing * len(p.slots)
	return ceilDiv((i+1)*total, len(p.held)) - ceilDiv(i*total, len(p.held))
}

// keep lets subscriber i keep the partitions that fit its quota and still need members.
func (p *pool) keep(i int, places []int32) {
	quota := p.quota(i)
	kept := places[:0]
	for _, place := range places {
		if len(kept) < quota && p.holders[place] < p.sharing {
			kept = append(kept, place)
			p.holders[place]++
		}
	}
	p.held[i] = kept
}

// deal assigns the partitions that lack members round-robin to the members below their quota. A
// partition stays short of members only if all of those have it already.
func (p *pool) deal() {
	var queue []int
	for i := range p.held {
		if len(p.held[i]) < p.quota(i) {
			queue = append(queue, i)
		}
	}
	for place := range int32(len(p.slots)) {
		for tries := len(queue); tries > 0 && p.holders[place] < p.sharing; tries-- {
			i := queue[0]
			queue = queue[1:]
			// If members share partitions, each member holds at most two, so the search is short.
			if p.holders[place] == 0 || !slices.Contains(p.held[i], place) {
				p.held[i] = append(p.held[i], place)
				p.holders[place]++
			}
			if len(p.held[i]) < p.quota(i) {
				queue = append(queue, i)
			}
		}
	}
}

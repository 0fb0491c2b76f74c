package assignor

import (
	"cmp"
	"slices"
)

// Uniform spreads the partitions of all topics evenly over the members, and moves few of them.
// With equal subscriptions no two members differ by more than one partition.
func Uniform(g Group) []Assignment {
	order := g.hashOrder()
	plans := g.plans(order)
	if !g.Homogeneous {
		balanceMixed(g, order, plans)
	} else if len(plans) > 0 {
		balanceEqual(g, order, plans)
	}
	return g.result(order, plans)
}

// A slot is a partition: the index of its topic's plan, and its number.
type slot struct{ plan, partition int32 }

// balanceEqual gives each member a quota. A member keeps what fits into its quota. The partitions
// without owner and then those given up fill the quotas, one member after the other.
func balanceEqual(g Group, order []int32, plans []plan) {
	// Kafka has the topics in a set of IDs that it fills from a set of names.
	names := copiedTable(len(plans))
	slices.SortFunc(plans, func(a, b plan) int { return cmp.Compare(a.Name, b.Name) })
	sortByBucket(plans, names, func(p plan) uint32 { return hashString(p.Name) })
	sortByBucket(plans, names, func(p plan) uint32 { return hashID(p.ID) })
	index, total := make(map[TopicID]int32, len(plans)), 0
	for i, p := range plans {
		index[p.ID] = int32(i)
		total += len(p.owners)
	}

	each, extras := total/len(order), total%len(order)
	room := make([]int, len(order))
	var held, surplus []slot
	for rank, m := range order {
		current := g.Members[m].Assignment
		held = held[:0]
		for id, partitions := range current {
			i, subscribed := index[id]
			for _, partition := range partitions {
				if subscribed && plans[i].claim(partition, int32(rank)) {
					held = append(held, slot{i, partition})
				}
			}
		}
		// An extra partition goes to a member that has it already, or else to one of the last.
		quota := each
		if extras > 0 && (len(held) > each || len(order)-rank <= extras) {
			quota, extras = quota+1, extras-1
		}
		if room[rank] = quota - len(held); room[rank] < 0 {
			sortHeld(held, current, plans)
			surplus = append(surplus, held[quota:]...)
		}
	}

	rank := 0
	give := func(s slot) {
		for room[rank] <= 0 {
			rank++
		}
		room[rank]--
		plans[s.plan].owners[s.partition] = int32(rank)
	}
	for i, p := range plans {
		for partition, owner := range p.owners {
			if owner == nobody {
				give(slot{int32(i), int32(partition)})
			}
		}
	}
	for _, s := range surplus {
		give(s)
	}
}

// sortHeld sorts a member's partitions as Kafka walks its target: a map of sets.
func sortHeld(held []slot, current Assignment, plans []plan) {
	topics := grownTable(len(current))
	slices.SortFunc(held, func(a, b slot) int {
		if a.plan == b.plan {
			return cmp.Compare(a.partition, b.partition)
		}
		return cmp.Or(cmp.Compare(topics.bucket(hashID(plans[a.plan].ID)),
			topics.bucket(hashID(plans[b.plan].ID))), cmp.Compare(b.plan, a.plan))
	})
	for len(held) > 0 {
		n := 1
		for n < len(held) && held[n].plan == held[0].plan {
			n++
		}
		sortByBucket(held[:n], copiedTable(n), func(s slot) uint32 { return uint32(s.partition) })
		held = held[n:]
	}
}

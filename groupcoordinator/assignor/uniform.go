package assignor

import (
	"slices"
)

// Uniform spreads the partitions of all topics evenly over the members, and moves few of them.
// With equal subscriptions no two members differ by more than one partition.
func Uniform(g Group) []Target {
	if len(g.Members) == 0 {
		return nil
	}
	order := g.hashOrder()
	if g.Homogeneous {
		return balanceEqual(g, order, g.plans(order))
	}
	return balanceMixed(g, order, g.plans(order))
}

// balanceEqual gives each member a quota. A member keeps what fits into its quota. The partitions
// without owner and then those given up fill the quotas, one member after the other.
func balanceEqual(g Group, order []int32, plans []plan) []Target {
	g.sortAsSubscribed(plans, g.Members[order[0]].ID)
	e := newEditor(g, order, plans)
	total := 0
	for _, p := range plans {
		total += len(p.owners)
	}
	each := total / len(order)
	extras := total % len(order)
	room := make([]int, len(order))
	for rank := range order {
		// An extra partition goes to a member that has it already, or else to one of the last.
		kept := e.keep(int32(rank))
		quota := each
		if extras > 0 && (kept > each || len(order)-rank <= extras) {
			quota++
			extras--
		}
		room[rank] = quota - kept
	}

	taker := int32(0)
	give := func(p *plan, partition int32) {
		for room[taker] <= 0 {
			taker++
		}
		room[taker]--
		e.move(p, partition, taker)
	}
	for i := range plans {
		for partition, owner := range plans[i].owners {
			if owner == noOwner {
				give(&plans[i], int32(partition))
			}
		}
	}
	for rank := range order {
		if room[rank] >= 0 {
			continue
		}
		sets := e.draft(int32(rank)).copied
		quota := room[rank]
		for _, s := range sets {
			quota += len(s.inserted)
		}
		for _, s := range sets {
			for _, partition := range s.inserted {
				quota--
				if quota < 0 {
					give(s.plan, partition)
				}
			}
		}
	}
	return e.finish()
}

// sortAsSubscribed sorts the plans as Kafka walks a set of IDs that it fills from the first
// member's set of names. That set comes from the member's request if there is one, and else from
// its record.
func (g Group) sortAsSubscribed(plans []plan, first string) {
	names := slices.Clone(g.Names)
	if first == g.Sender.ID && len(g.Sender.Names) > 0 {
		names = slices.Clone(g.Sender.Names)
	}
	sortByBucket(names, copiedTable(len(names)), hashString)
	place := make(map[string]int, len(names))
	for i, name := range slices.Backward(names) {
		place[name] = i
	}
	slices.SortFunc(plans, func(a, b plan) int { return place[a.Name] - place[b.Name] })
	sortByBucket(plans, copiedTable(len(g.Names)), func(p plan) uint32 { return hashID(p.ID) })
}

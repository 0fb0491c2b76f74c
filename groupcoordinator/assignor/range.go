package assignor

import "slices"

// Range gives each subscriber of a topic a run of consecutive partitions; the first subscribers get
// one more where the division leaves a remainder. Static members come first, by instance ID, then
// the others by member ID. So members with equal subscriptions get the same numbers of topics of
// equal size. The current assignment is ignored.
func Range(g Group) []Target {
	order := count(len(g.Members))
	slices.SortStableFunc(order, func(i, j int32) int {
		a := &g.Members[i]
		b := &g.Members[j]
		switch {
		case a.InstanceID != nil && b.InstanceID != nil:
			return compareStrings(*a.InstanceID, *b.InstanceID)
		case a.InstanceID != nil:
			return -1
		case b.InstanceID != nil:
			return 1
		}
		return compareStrings(a.ID, b.ID)
	})
	result := make([]Assignment, len(order))
	for _, p := range g.plans(order) {
		each := len(p.owners) / len(p.subscribers)
		extra := len(p.owners) % len(p.subscribers)
		rest := count(len(p.owners))
		for i, rank := range p.subscribers[:min(len(p.subscribers), len(rest))] {
			n := each
			if i < extra {
				n++
			}
			result[order[rank]].put(p.ID, rest[:n])
			rest = rest[n:]
		}
	}
	targets := make([]Target, len(order))
	for i, a := range g.settle(result) {
		targets[i].Assignment = a
	}
	return targets
}

package assignor

import "slices"

// Range gives each subscriber of a topic a run of consecutive partitions; the first subscribers get
// one more where the division leaves a rest. Static members come first, by instance ID, then the
// others by member ID. So members with equal subscriptions get the same numbers of topics of equal
// size. The current assignment plays no part.
func Range(g Group) []Assignment {
	order := count(len(g.Members))
	slices.SortStableFunc(order, func(i, j int32) int {
		a, b := &g.Members[i], &g.Members[j]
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
	plans := g.plans(order)
	for _, p := range plans {
		each, extra := len(p.owners)/len(p.subscribers), len(p.owners)%len(p.subscribers)
		long := extra * (each + 1) // partitions in the longer runs
		for i := range p.owners {
			if i < long {
				p.owners[i] = p.subscribers[i/(each+1)]
			} else {
				p.owners[i] = p.subscribers[extra+(i-long)/each]
			}
		}
	}
	return g.result(order, plans)
}

package groupcoordinator

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator/assignor"
)

// holdings lists partitions by topic id, in ascending order. It has no empty lists.
type holdings map[[16]byte][]holding

// holding is a partition with the member epoch at which its holder received it (KIP-1251).
type holding struct{ partition, epoch int32 }

// ownedPartitions is what a member reports to be consuming. It is nil if the request omits it.
type ownedPartitions = []kmsg.ConsumerGroupHeartbeatRequestTopic

func (h *holdings) put(id [16]byte, partitions []holding) {
	if len(partitions) == 0 {
		return
	}
	if *h == nil {
		*h = holdings{}
	}
	(*h)[id] = partitions
}

func (h holdings) find(id [16]byte, partition int32) (holding, bool) {
	i, ok := slices.BinarySearchFunc(h[id], holding{partition: partition}, compareHoldings)
	if !ok {
		return holding{}, false
	}
	return h[id][i], true
}

func (h holdings) equal(o holdings) bool { return maps.EqualFunc(h, o, slices.Equal) }

// count returns how many of the owned partitions are in h, and how many are not.
func (h holdings) count(owned ownedPartitions) (in, out int) {
	for i := range owned {
		for _, p := range owned[i].Partitions {
			if _, ok := h.find(owned[i].TopicID, p); ok {
				in++
			} else {
				out++
			}
		}
	}
	return in, out
}

// stillOwned reports whether the member may be consuming a partition of h.
func (h holdings) stillOwned(owned ownedPartitions) bool {
	in, _ := h.count(owned)
	return len(h) > 0 && (owned == nil || in > 0)
}

// assignment returns the partitions without their epochs.
func (h holdings) assignment() assignor.Assignment {
	a := make(assignor.Assignment, len(h))
	for id, partitions := range h {
		a[id] = make([]int32, len(partitions))
		for i, p := range partitions {
			a[id][i] = p.partition
		}
	}
	return a
}

// heldSince returns the partitions of a, all received at epoch.
func heldSince(a assignor.Assignment, epoch int32) (h holdings) {
	for id, partitions := range a {
		held := make([]holding, len(partitions))
		for i, p := range partitions {
			held[i] = holding{p, epoch}
		}
		h.put(id, held)
	}
	return h
}

type consumerProgress = progress[consumerCurrent]

// reconcile returns the member's next step towards its target, and whether that changes anything.
// A member first revokes partitions, at its old epoch. It then advances to the target epoch, and
// receives each new partition once the previous holder has released it.
func (g *consumerGroup) reconcile(
	v View, mem *consumerMember, owned ownedPartitions, resubscribed bool,
) (next consumerProgress, changed bool) {
	settled := mem.state == consumerStable && mem.epoch == g.targetEpoch ||
		mem.state == consumerUnrevoked && mem.current.revoking.stillOwned(owned)
	switch {
	case !settled:
		next = g.approachTarget(v, mem, owned)
	case resubscribed:
		next = g.dropUnsubscribed(v, mem, owned)
	default:
		return mem.progress, false
	}
	return next, next.epoch != mem.epoch || next.previousEpoch != mem.previousEpoch ||
		next.state != mem.state || !next.current.assigned.equal(mem.current.assigned) ||
		!next.current.revoking.equal(mem.current.revoking)
}

func (g *consumerGroup) approachTarget(
	v View, mem *consumerMember, owned ownedPartitions,
) consumerProgress {
	// The target may be older than the subscription.
	target := maps.Clone(g.targets[mem.id].Assignment)
	maps.DeleteFunc(target, func(id [16]byte, _ []int32) bool {
		return !g.subscribes(v, &mem.details, id)
	})
	var kept, revoking holdings
	for id, partitions := range mem.current.assigned {
		var keep, revoke []holding
		for _, p := range partitions {
			if inSorted(target[id], p.partition) {
				keep = append(keep, p)
			} else {
				revoke = append(revoke, p)
			}
		}
		kept.put(id, keep)
		revoking.put(id, revoke)
	}
	if revoking.stillOwned(owned) {
		current := consumerCurrent{kept, revoking}
		return consumerProgress{mem.epoch, mem.epoch, consumerUnrevoked, current}
	}
	next := consumerProgress{epoch: g.targetEpoch, previousEpoch: mem.epoch}
	for id, partitions := range target {
		held := make([]holding, 0, len(partitions))
		for _, p := range partitions {
			if old, ok := kept.find(id, p); ok {
				held = append(held, old)
			} else if g.heldByOthers(mem, id, p) {
				next.state = consumerUnreleased
			} else {
				held = append(held, holding{p, g.targetEpoch})
			}
		}
		next.current.assigned.put(id, held)
	}
	return next
}

// heldByOthers reports whether another member holds a partition that is not assigned to mem.
func (g *consumerGroup) heldByOthers(mem *consumerMember, id [16]byte, partition int32) bool {
	n := g.holders[partitionID{id, partition}]
	if _, own := mem.current.revoking.find(id, partition); own {
		n--
	}
	return n > 0
}

// dropUnsubscribed revokes the topics that a member has left, without waiting for a new target.
func (g *consumerGroup) dropUnsubscribed(
	v View, mem *consumerMember, owned ownedPartitions,
) consumerProgress {
	var kept holdings
	revoking := maps.Clone(mem.current.revoking)
	for id, partitions := range mem.current.assigned {
		if g.subscribes(v, &mem.details, id) {
			kept.put(id, partitions)
			continue
		}
		all := slices.Concat(revoking[id], partitions)
		slices.SortFunc(all, compareHoldings)
		revoking.put(id, all)
	}
	switch {
	case len(kept) == len(mem.current.assigned):
		return mem.progress
	case revoking.stillOwned(owned):
		current := consumerCurrent{kept, revoking}
		return consumerProgress{mem.epoch, mem.epoch, consumerUnrevoked, current}
	}
	return consumerProgress{mem.epoch, mem.epoch, mem.state, consumerCurrent{assigned: kept}}
}

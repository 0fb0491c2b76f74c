package cluster

import (
	"maps"
	"slices"
	"time"

	"oncelog/internal/balance"
)

// sizePatience is how long copies to a node without a disk budget wait for unknown sizes. A leader
// whose disk hangs never reports them.
const sizePatience = time.Minute

// A reportedSize is the last report on a partition.
type reportedSize struct {
	PartitionLoad
	at time.Time
}

// stale reports whether a report of that time is too old, or missing, for a copy to rely on it.
// During a rest no report is stale, because its plans are only previews.
func (b *balancer) stale(reported time.Time) bool { return reported.Before(b.awakeSince) }

// An assigned is the sum of a node's replicas, by the sizes that their leaders have reported.
type assigned struct {
	bytes, adding int64 // adding is the part of bytes that reassignments still copy
	// unmeasured means that bytes lacks a replica, and addingUnmeasured that it is being copied.
	unmeasured, addingUnmeasured bool
}

// with adds the replica of p on a node.
func (a assigned) with(node int32, p *Partition, in balance.Partition) assigned {
	a.bytes += in.Bytes
	a.unmeasured = a.unmeasured || in.Unmeasured
	if slices.Contains(p.Adding, node) && !slices.Contains(p.ISR, node) {
		a.adding += in.Bytes
		a.addingUnmeasured = a.addingUnmeasured || in.Unmeasured && p.Leader != noLeader
	}
	return a
}

// setRoom tells the planner what n may still get, and whether that is known.
func (b *balancer) setRoom(n *balance.Node, load *Load, a assigned, now time.Time) {
	patient := b.awakeSince.IsZero() || now.Sub(b.awakeSince) < sizePatience
	n.Capacity = load.Capacity
	n.Room = load.Limit - a.bytes
	n.Unmeasured = b.stale(b.loadedAt[n.ID]) || a.addingUnmeasured
	if load.Usage == nil {
		// The size of a partition without a leader is never reported, so this wait has an end.
		n.Unmeasured = n.Unmeasured || a.unmeasured && patient
		n.AtBudget = a.bytes >= load.Limit/5*4 // The limit may be a budget.
		return
	}
	if a.unmeasured {
		n.Room = min(n.Room, load.Limit-load.Usage.Bytes-a.adding)
	}
	n.TakesUnmeasured = !load.Usage.Budgeted && !patient
	n.AtBudget = load.Usage.AtBudget
	n.Headroom = load.Usage.Headroom
}

// trimmed returns the nodes whose replica of a partition starts later than that of its leader.
func (b *balancer) trimmed() map[partitionID][]int32 {
	nodes := map[partitionID][]int32{}
	for _, node := range slices.Sorted(maps.Keys(b.loads)) {
		if usage := b.loads[node].Usage; usage != nil {
			for _, p := range usage.Trimmed {
				id := partitionID{p.TopicID, p.Index}
				nodes[id] = append(nodes[id], node)
			}
		}
	}
	return nodes
}

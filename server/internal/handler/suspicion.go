package handler

import (
	"slices"

	"oncelog/cluster"
)

// A suspect node may be unable to receive or apply the controller's decision. So it gives up by
// itself the partitions that the controller moves, and keeps those that have no other leader.

// Suspect reports whether the active controller suspects a node.
func (n *Node) Suspect(id int32) bool {
	member := n.Metadata.Load().Member()
	return member != nil && member.IsSuspect(id)
}

// Withdrawn reports whether this node is suspect and must send clients elsewhere for a partition.
func (n *Node) Withdrawn(topic string, index int32) bool {
	if !n.Suspect(n.NodeID) {
		return false
	}
	t := n.Image().Topic(topic)
	return HasPartition(t, index) &&
		(t.Partitions[index].Leader != n.NodeID || n.superseded(&t.Partitions[index]))
}

// Outdated reports whether this node is suspect and its image lacks the resulting elections.
func (n *Node) Outdated() bool {
	if !n.Suspect(n.NodeID) {
		return false
	}
	for t := range n.Image().Topics() {
		for i := range t.Partitions {
			if n.superseded(&t.Partitions[i]) {
				return true
			}
		}
	}
	return false
}

// superseded reports whether this suspect node leads p, although a healthy replica can.
func (n *Node) superseded(p *cluster.Partition) bool {
	healthy := func(id int32) bool { return !n.Suspect(id) }
	return p.Leader == n.NodeID &&
		(slices.ContainsFunc(p.ISR, healthy) || slices.ContainsFunc(p.ELR, healthy))
}

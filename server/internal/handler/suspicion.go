package handler

import (
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/network"
)

// A suspect node may be unable to receive or apply the controller's decision. So it stops serving
// the partitions that the controller would move, and keeps those that have no other leader.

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

// referralTime lets a new client send its first requests, which may be pipelined.
const referralTime = 500 * time.Millisecond

// Refers reports whether this node is suspect, so that the client of r should get its metadata
// elsewhere. A client that keeps asking on the same connection must be disconnected, because
// librdkafka would otherwise never ask elsewhere.
func (n *Node) Refers(r *network.Request) (refers, disconnect bool) {
	s := r.Session
	refers = n.Suspect(n.NodeID)
	if !refers {
		s.Referred = time.Time{}
	} else if s.Referred.IsZero() {
		s.Referred = time.Now()
	}
	return refers, refers && time.Since(s.Referred) >= referralTime
}

// superseded reports whether this suspect node leads p, although the controller can elect another.
func (n *Node) superseded(p *cluster.Partition) bool {
	im := n.Image()
	eligible := func(id int32) bool {
		b := im.Broker(id)
		return b != nil && !b.Fenced && !b.InControlledShutdown && !im.Offline(p, id) &&
			!n.Suspect(id)
	}
	return p.Leader == n.NodeID &&
		(slices.ContainsFunc(p.ISR, eligible) || slices.ContainsFunc(p.ELR, eligible))
}

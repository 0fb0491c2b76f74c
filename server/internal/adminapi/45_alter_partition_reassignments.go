package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// AlterPartitionReassignments (45), versions 0 and 1.
//
// Behavior
//   - Starts a reassignment to the given replicas, or replaces the one in progress. A new order of
//     the same replicas takes effect at once and keeps the leader. cluster/reassign.go has the
//     rules.
//   - Null replicas cancel a reassignment. That is INVALID_REPLICA_ASSIGNMENT if it would lose the
//     last complete copy, or one that is needed for min.insync.replicas.
//   - While a node of an earlier release runs, a change is UNSUPPORTED_VERSION.
//   - A timeout of 0 or less is REQUEST_TIMED_OUT, at the top level and for each partition.
//   - The response echoes AllowReplicationFactorChange. It is always true after a top-level error
//     or without partitions.
//
// Version notes: v1 adds AllowReplicationFactorChange (KIP-860).
//
// Where we differ: the added replicas do not raise the effective min.insync.replicas before the
// reassignment is complete, so it never stops writes. Kafka accepts a cancellation that stops
// writes, and one that loses records if the topic allows unclean elections.

func (h *Handler) AlterPartitionReassignments(
	r *network.Request, req *kmsg.AlterPartitionAssignmentsRequest,
) network.Pending {
	return forward(h, r, h.Controller.AlterAssignments, req)
}

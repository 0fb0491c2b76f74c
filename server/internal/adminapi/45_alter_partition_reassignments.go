package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// AlterPartitionReassignments (45), versions 0 and 1.
//
// Behavior
//   - Assigning a partition to its current replicas changes nothing. Any other assignment is
//     INVALID_REPLICA_ASSIGNMENT. Null replicas cancel a reassignment, but none is ever in
//     progress.
//   - A timeout of 0 or less is REQUEST_TIMED_OUT, at the top level and for each partition.
//   - The response echoes AllowReplicationFactorChange. It is always true after a top-level error
//     or without partitions.
//
// Version notes: v1 adds AllowReplicationFactorChange (KIP-860).

func (h *Handler) AlterPartitionReassignments(
	r *network.Request, req *kmsg.AlterPartitionAssignmentsRequest,
) network.Pending {
	return forward(h, r, h.Controller.AlterAssignments, req)
}

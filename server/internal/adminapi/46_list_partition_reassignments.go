package adminapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// ListPartitionReassignments (46), version 0.
//
// Behavior
//   - Lists the reassignments in progress. A null topic list selects all partitions. Unknown
//     partitions, those that do not move, and topics left empty are omitted.
//   - The list is at least as new as the active controller's was when the request arrived. Without
//     an active controller, the result is REQUEST_TIMED_OUT.
//
// Where we differ: any node answers after a read barrier, where Kafka forwards the request.

func (h *Handler) ListPartitionReassignments(
	_ *network.Request, req *kmsg.ListPartitionReassignmentsRequest,
) network.Pending {
	ctx, cancel := context.WithTimeout(h.Controller.Context, adminTimeout(req.TimeoutMillis))
	defer cancel()
	if h.Barrier(ctx) != nil {
		resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
		resp.ErrorCode = kerr.RequestTimedOut.Code
		return network.Respond(resp)
	}
	return network.Respond(h.Image().ListReassignments(req))
}

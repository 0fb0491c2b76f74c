package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// ListPartitionReassignments (46), version 0.
//
// Behavior: returns an empty list, because no reassignment is ever in progress. Topics and the
// timeout are not validated.

func ListPartitionReassignments(
	_ *network.Request, req *kmsg.ListPartitionReassignmentsRequest,
) network.Pending {
	return network.Respond(req.ResponseKind())
}

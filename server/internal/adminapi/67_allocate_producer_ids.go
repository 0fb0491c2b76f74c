package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// AllocateProducerIds (67), version 0.
//
// Behavior: allocates the next block of 1,000 producer IDs to a registered broker.

func (h *Voter) AllocateProducerIDs(
	r *network.Request, req *kmsg.AllocateProducerIDsRequest,
) network.Pending {
	return network.Respond(h.Controller.AllocateProducerIDBlock(r.Context(), req))
}

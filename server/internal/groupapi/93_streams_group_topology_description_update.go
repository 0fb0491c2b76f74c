package groupapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// StreamsGroupTopologyDescriptionUpdate (93), version 0.
//
// Behavior
//   - Returns UNSUPPORTED_VERSION, as Kafka does without a plugin class that stores descriptions.
//     Clients do not send it, because no heartbeat response asks for a description.

func (h *Handler) StreamsGroupTopologyDescriptionUpdate(
	_ *network.Request, req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.StreamsGroupTopologyDescriptionUpdateResponse)
	resp.ErrorCode = kerr.UnsupportedVersion.Code
	if h.streamsEnabled() == nil {
		resp.ErrorMessage = new("The broker has no streams group topology description plugin " +
			"configured.")
	}
	return network.Respond(resp)
}

package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// UnregisterController (94), version 0.
//
// Behavior: forgets a controller that is neither running nor a voter. An unknown one gets
// CONTROLLER_ID_NOT_REGISTERED, and the active one INVALID_REQUEST. ErrorMessage is "" on success.
//
// Where we differ: a voter or a running controller stays listed. In Kafka it is missing until it
// registers again.

func (h *Handler) UnregisterController(
	r *network.Request, req *kmsg.UnregisterControllerRequest,
) network.Pending {
	return forward(h, r, h.Controller.UnregisterController, req)
}

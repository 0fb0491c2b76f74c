package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// BrokerRegistration (62), versions 0 to 4.
//
// Behavior: registers a broker process, fenced. Unless PreviousBrokerEpoch (v3) shows a clean stop,
// it leaves every ISR and ELR.
//
// Where we differ: a broker that is not a voter gets INVALID_REGISTRATION.

func (h *Voter) BrokerRegistration(
	r *network.Request, req *kmsg.BrokerRegistrationRequest,
) network.Pending {
	return network.Respond(h.Controller.RegisterBroker(r.Context(), req))
}

package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// UnregisterBroker (64), version 0.
//
// Behavior: removes the registration of a broker. An unknown broker gets BROKER_ID_NOT_REGISTERED.
// ErrorMessage is "" on success.
//
// Where we differ: a running broker's ID gets INVALID_REQUEST. Kafka unregisters the broker,
// which then serves no clients until it restarts. So does a broker with the only complete copy of
// a partition, unless the request has the tagged field of protocol.PutForced. A request that
// carries a command of package control does not reach this handler.

func (h *Handler) UnregisterBroker(
	r *network.Request, req *kmsg.UnregisterBrokerRequest,
) network.Pending {
	return forward(h, r, h.Controller.Unregister, req)
}

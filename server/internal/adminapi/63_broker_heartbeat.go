package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// BrokerHeartbeat (63), versions 0 and 1.
//
// Behavior: renews a broker's session, and fences it, unfences it or moves its leaderships away as
// requested. v1 reports failed log directories.

func (h *Voter) BrokerHeartbeat(
	r *network.Request, req *kmsg.BrokerHeartbeatRequest,
) network.Pending {
	return network.Respond(h.Controller.Heartbeat(r.Context(), req))
}

package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// AssignReplicasToDirs (73), version 0.
//
// Behavior: records the log directories of a broker's replicas (KIP-858).

func (h *Voter) AssignReplicasToDirs(
	r *network.Request, req *kmsg.AssignReplicasToDirsRequest,
) network.Pending {
	return network.Respond(h.Controller.AssignReplicasToDirs(r.Context(), req))
}

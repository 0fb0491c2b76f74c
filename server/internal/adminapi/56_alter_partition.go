package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// AlterPartition (56), versions 2 and 3.
//
// Behavior: a leader changes the ISR or the recovery state of its partitions. Its leader epoch and
// partition epoch must be current. v3 adds the broker epoch of each ISR member (KIP-903).

func (h *Voter) AlterPartition(
	r *network.Request, req *kmsg.AlterPartitionRequest,
) network.Pending {
	return network.Respond(h.Controller.AlterPartition(r.Context(), req))
}

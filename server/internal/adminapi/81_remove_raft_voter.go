package adminapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/server/internal/handler"
)

// RemoveRaftVoter (81), version 0.
//
// Behavior
//   - Makes an observer of a voter (KIP-853). The active controller first hands over.
//   - An unknown voter, another directory ID and the last voter get VOTER_NOT_FOUND, and a static
//     quorum answers UNSUPPORTED_VERSION.
//
// Where we differ: a removal that leaves no running majority gets INVALID_REQUEST. A voter that
// has been down since the quorum became dynamic is named by the zero directory ID.

func (h *Handler) RemoveRaftVoter(
	r *network.Request, req *kmsg.RemoveRaftVoterRequest,
) network.Pending {
	c := h.Controller
	ctx, cancel := context.WithTimeout(c.Context, h.RequestTimeout())
	defer cancel()
	// Only the node that the client has asked follows the handover, so there is one removal.
	if r.Session.IsForwarded() || r.Session.Listener.Controller && !c.Active() {
		return network.Respond(c.RemoveVoter(ctx, req))
	}
	for {
		resp := decide(ctx, c, handler.SenderOf(r), c.RemoveVoter, req)
		if resp.ErrorCode != kerr.NotLeaderForPartition.Code || !handler.AwaitSuccessor(ctx) {
			return network.Respond(resp)
		}
	}
}

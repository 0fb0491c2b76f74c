package groupapi

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// Heartbeat (12), versions 0 to 4.
//
// Behavior
//   - Renews a member's session, and returns REBALANCE_IN_PROGRESS during a rebalance. It writes no
//     record.
//   - Always succeeds while the coordinator is loading, because sessions start after the load.
//
// Version notes: v3 adds the instance ID, and v4 is flexible.

func (h *Handler) Heartbeat(
	_ *network.Request, req *kmsg.HeartbeatRequest,
) network.Pending {
	finish := func(resp *kmsg.HeartbeatResponse, err error) kmsg.Response {
		if errors.Is(err, kerr.CoordinatorLoadInProgress) {
			return req.ResponseKind()
		}
		if err != nil {
			return &kmsg.HeartbeatResponse{Version: req.Version, ErrorCode: h.CodeOf(err)}
		}
		return resp
	}
	call := handler.Submit(h.namedGroupShard, req.Group, groupcoordinator.SubmitHeartbeat, req)
	return respondAfterWrite(h, call, finish)
}

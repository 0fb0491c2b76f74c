package groupapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// LeaveGroup (13), versions 0 to 5.
//
// Behavior
//   - Removes members and starts a rebalance. Their waiting joins and syncs get UNKNOWN_MEMBER_ID.
//   - An instance ID without a member ID removes the current holder of that instance ID.
//
// Version notes: v3 adds multiple members with individual errors, v4 flexible encoding, and v5 a
// reason.

func (h *Handler) LeaveGroup(
	_ *network.Request, req *kmsg.LeaveGroupRequest,
) network.Pending {
	finish := func(resp *kmsg.LeaveGroupResponse, err error) kmsg.Response {
		if err != nil {
			return &kmsg.LeaveGroupResponse{Version: req.Version, ErrorCode: h.CodeOf(err)}
		}
		return resp
	}
	call := handler.Submit(h.namedGroupShard, req.Group, groupcoordinator.SubmitLeaveGroup, req)
	return respondAfterWrite(h, call, finish)
}

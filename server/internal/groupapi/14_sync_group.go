package groupapi

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// SyncGroup (14), versions 0 to 5.
//
// Behavior
//   - The leader sends the assignments. A member that it omits gets an empty one.
//   - Requests wait until the assignments are stored. A stable group responds immediately.
//
// Version notes: v3 adds the instance ID, and v4 is flexible. v5 requires the group's protocol type
// and name, and otherwise returns INCONSISTENT_GROUP_PROTOCOL.
//
// Where we differ: a waiting sync gets UNKNOWN_MEMBER_ID if its member leaves, and
// REBALANCE_IN_PROGRESS if the member syncs again. Kafka never responds to it.

func (h *Handler) SyncGroup(
	_ *network.Request, req *kmsg.SyncGroupRequest,
) network.Pending {
	finish := func(resp *kmsg.SyncGroupResponse, err error) kmsg.Response {
		if err != nil {
			resp = req.ResponseKind().(*kmsg.SyncGroupResponse)
			resp.ErrorCode = h.CodeOf(err)
			resp.MemberAssignment = []byte{}
		}
		resp.Version = req.Version
		return resp
	}
	if req.Version >= 5 && (req.ProtocolType == nil || req.Protocol == nil) {
		return network.Respond(finish(nil, kerr.InconsistentGroupProtocol))
	}
	for i, a := range req.GroupAssignment {
		// The operation may outlive the request's buffer.
		req.GroupAssignment[i].MemberAssignment = bytes.Clone(a.MemberAssignment)
	}
	call := handler.Submit(h.namedGroupShard, req.Group, groupcoordinator.SubmitSyncGroup, req)
	return call.Respond(finish)
}

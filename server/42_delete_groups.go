package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
)

// DeleteGroups (42), versions 0 to 3.
//
// Behavior
//   - Deletes empty groups with their committed and pending offsets. A group with members gets
//     NON_EMPTY_GROUP, and an unknown group GROUP_ID_NOT_FOUND.
//   - A duplicate group gets one result.
//
// Version notes: v2 is flexible, and v3 adds error messages.

func (h *groupHandler) handleDeleteGroups(
	_ *network.Request, req *kmsg.DeleteGroupsRequest,
) network.Pending {
	groups, _ := distinct(req.Groups)
	calls := make([]shardCall[*kmsg.DeleteGroupsResponseGroup], len(groups))
	for i, group := range groups {
		calls[i] = submit(h.groupShard, group, groupcoordinator.SubmitDeleteGroup, group)
	}
	return respondAfterAll(calls, func(ctx context.Context) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
		for i, group := range groups {
			result := kmsg.NewDeleteGroupsResponseGroup()
			deleted, err := calls[i].await(ctx)
			if err != nil {
				result.Group, result.ErrorCode = group, h.codeOf(err)
			} else {
				result = *deleted
			}
			resp.Groups = append(resp.Groups, result)
		}
		return resp
	})
}

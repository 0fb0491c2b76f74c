package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// DeleteGroups (42), versions 0 to 3.
//
// Behavior
//   - Deletes empty groups with their committed and pending offsets. A group with members gets
//     NON_EMPTY_GROUP, and an unknown group GROUP_ID_NOT_FOUND.
//   - A duplicate group gets one result.
//
// Version notes: v2 is flexible, and v3 adds error messages.

func (h *Handler) DeleteGroups(
	_ *network.Request, req *kmsg.DeleteGroupsRequest,
) network.Pending {
	groups, _ := handler.Distinct(req.Groups)
	calls := make([]handler.Call[*kmsg.DeleteGroupsResponseGroup], len(groups))
	for i, group := range groups {
		calls[i] = handler.Submit(h.groupShard, group, groupcoordinator.SubmitDeleteGroup, group)
	}
	return handler.RespondAfterAll(calls, func(ctx context.Context) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
		for i, group := range groups {
			result, err := calls[i].Await(ctx)
			if err != nil {
				result = &kmsg.DeleteGroupsResponseGroup{Group: group, ErrorCode: h.CodeOf(err)}
			}
			resp.Groups = append(resp.Groups, *result)
		}
		return resp
	})
}

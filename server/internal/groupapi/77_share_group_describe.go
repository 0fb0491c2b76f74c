package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// ShareGroupDescribe (77), version 1.
//
// Behavior
//   - Returns the state, epochs and members of share groups, in request order. Each member has its
//     current assignment, without deleted topics.
//   - A group that is unknown or of another type gets GROUP_ID_NOT_FOUND.

func (h *Handler) ShareGroupDescribe(
	_ *network.Request, req *kmsg.ShareGroupDescribeRequest,
) network.Pending {
	names, positions := handler.Distinct(req.GroupIDs)
	calls := make([]handler.Call[*kmsg.ShareGroupDescribeResponseGroup], len(names))
	for i, name := range names {
		calls[i] = handler.Submit(
			h.shareGroupShard, name, groupcoordinator.SubmitShareGroupDescribe, name)
	}
	return handler.RespondAfterAll(calls, func(ctx context.Context) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
		budget, described := new(network.ResponseBudget), 0 // described counts distinct names
		sizes := make([]int, len(names))
		for i, group := range req.GroupIDs {
			result, at := kmsg.NewShareGroupDescribeResponseGroup(), positions[i]
			switch g, err := calls[at].Await(ctx); {
			case err != nil:
				result.GroupID, result.ErrorCode = group, h.CodeOf(err)
			case at >= described:
				result, sizes[at] = *g, sizeOfShareGroup(g)
			case budget.Spend(sizes[at]):
				result = *g
			default:
				result.GroupID, result.ErrorCode = group, h.CodeOf(handler.ErrResponseTooLarge)
				result.ErrorMessage = handler.ErrorMessage(handler.ErrResponseTooLarge)
			}
			described = max(described, at+1)
			if req.IncludeAuthorizedOperations && result.ErrorCode == 0 {
				result.AuthorizedOperations = groupOperations
			}
			resp.Groups = append(resp.Groups, result)
		}
		return resp
	})
}

// sizeOfShareGroup estimates the encoded size of g.
func sizeOfShareGroup(g *kmsg.ShareGroupDescribeResponseGroup) (n int) {
	for i := range g.Members {
		m := &g.Members[i]
		n += 16 + len(m.MemberID) + handler.SizeOf(m.RackID) + len(m.ClientID) + len(m.ClientHost)
		for _, name := range m.SubscribedTopicNames {
			n += 2 + len(name)
		}
		for _, t := range m.Assignment.TopicPartitions {
			n += 20 + len(t.Topic) + 4*len(t.Partitions)
		}
	}
	return n
}

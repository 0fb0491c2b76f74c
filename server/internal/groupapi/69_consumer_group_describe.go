package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// ConsumerGroupDescribe (69), versions 0 and 1.
//
// Behavior
//   - Returns the state, epochs and members of consumer groups, in request order. Each member has
//     its current and its target assignment, without deleted topics.
//   - A group that is unknown or of another type gets GROUP_ID_NOT_FOUND, after which clients try
//     DescribeGroups.
//
// Version notes: v1 adds whether a member uses the classic or the consumer protocol.

func (h *Handler) ConsumerGroupDescribe(
	_ *network.Request, req *kmsg.ConsumerGroupDescribeRequest,
) network.Pending {
	names, positions := handler.Distinct(req.Groups)
	calls := make([]handler.Call[*kmsg.ConsumerGroupDescribeResponseGroup], len(names))
	served := h.servesConsumerGroups()
	for i, name := range names {
		calls[i].Err = kerr.UnsupportedVersion
		if served {
			calls[i] = handler.Submit(
				h.namedGroupShard, name, groupcoordinator.SubmitConsumerGroupDescribe, name)
		}
	}
	return handler.RespondAfterAll(calls, func(ctx context.Context) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
		budget, described := new(network.ResponseBudget), 0 // described counts distinct names
		sizes := make([]int, len(names))
		for i, group := range req.Groups {
			result, at := kmsg.NewConsumerGroupDescribeResponseGroup(), positions[i]
			switch g, err := calls[at].Await(ctx); {
			case err != nil:
				result.Group, result.ErrorCode = group, h.CodeOf(err)
			case at >= described:
				result, sizes[at] = *g, sizeOfConsumerGroup(g)
			case budget.Spend(sizes[at]):
				result = *g
			default:
				result.Group, result.ErrorCode = group, h.CodeOf(handler.ErrResponseTooLarge)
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

// sizeOfConsumerGroup estimates the encoded size of g.
func sizeOfConsumerGroup(g *kmsg.ConsumerGroupDescribeResponseGroup) int {
	n := 0
	for i := range g.Members {
		m := &g.Members[i]
		n += 16 + len(m.MemberID) + handler.SizeOf(m.InstanceID) + handler.SizeOf(m.RackID) +
			len(m.ClientID) + len(m.ClientHost) + handler.SizeOf(m.SubscribedTopicRegex)
		for _, name := range m.SubscribedTopics {
			n += 2 + len(name)
		}
		for _, a := range [...]*kmsg.Assignment{&m.Assignment, &m.TargetAssignment} {
			for _, t := range a.TopicPartitions {
				n += 20 + len(t.Topic) + 4*len(t.Partitions)
			}
		}
	}
	return n
}

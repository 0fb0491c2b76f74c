package groupapi

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// DescribeGroups (15), versions 0 to 6.
//
// Behavior
//   - Returns the state, members and assignments of classic groups, in request order. Only stable
//     groups include member metadata and the protocol.
//   - A group that is unknown or not classic has the state Dead.
//
// Version notes: v3 adds authorized operations, v4 instance IDs, and v5 flexible encoding. From v6,
// a Dead group has the error GROUP_ID_NOT_FOUND and a message.

func (h *Handler) DescribeGroups(
	_ *network.Request, req *kmsg.DescribeGroupsRequest,
) network.Pending {
	names, positions := handler.Distinct(req.Groups)
	calls := make([]handler.Call[*kmsg.DescribeGroupsResponseGroup], len(names))
	for i, name := range names {
		if shard, err := h.groupShard(name); err != nil {
			calls[i].Err = err
		} else {
			calls[i].Op = groupcoordinator.SubmitDescribeGroup(shard, name, req.Version)
		}
	}
	return handler.RespondAfterAll(calls, func(ctx context.Context) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
		budget, described := new(network.ResponseBudget), 0 // described counts distinct names
		for i, group := range req.Groups {
			result := kmsg.NewDescribeGroupsResponseGroup()
			g, err := calls[positions[i]].Await(ctx)
			if err == nil {
				result = *g
				if positions[i] < described && !budget.Spend(sizeOfGroup(&result)) {
					result, err = kmsg.NewDescribeGroupsResponseGroup(), handler.ErrResponseTooLarge
					result.ErrorMessage = handler.ErrorMessage(err)
				}
			}
			described = max(described, positions[i]+1)
			if err != nil {
				result.Group, result.ErrorCode = group, h.CodeOf(err)
			}
			result.AuthorizedOperations = math.MinInt32
			if req.IncludeAuthorizedOperations && result.ErrorCode == 0 {
				result.AuthorizedOperations = groupOperations
			}
			resp.Groups = append(resp.Groups, result)
		}
		return resp
	})
}

// groupOperations is the bit set of the ACL operations on a group. Without an authorizer, all are
// allowed.
const groupOperations = 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDelete |
	1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs |
	1<<kmsg.ACLOperationAlterConfigs

// sizeOfGroup estimates the encoded size of g.
func sizeOfGroup(g *kmsg.DescribeGroupsResponseGroup) int {
	n := 0
	for i := range g.Members {
		m := &g.Members[i]
		n += 16 + len(m.MemberID) + handler.SizeOf(m.InstanceID) + len(m.ClientID) +
			len(m.ClientHost) + len(m.ProtocolMetadata) + len(m.MemberAssignment)
	}
	return n
}

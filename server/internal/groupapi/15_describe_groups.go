package groupapi

import (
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
	type group = kmsg.DescribeGroupsResponseGroup
	submit := func(name string) handler.Call[*group] {
		shard, err := h.groupShard(name)
		if err != nil {
			return handler.Call[*group]{Err: err}
		}
		return handler.Call[*group]{
			Op: groupcoordinator.SubmitDescribeGroup(shard, name, req.Version),
		}
	}
	finish := func(all []description[group]) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
		for _, d := range all {
			g := kmsg.NewDescribeGroupsResponseGroup()
			if d.err == nil {
				g = *d.group
			} else {
				g.Group = d.name
				g.ErrorCode, g.ErrorMessage = h.describeError(d.err)
			}
			g.AuthorizedOperations = math.MinInt32
			if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = groupOperations
			}
			resp.Groups = append(resp.Groups, g)
		}
		return resp
	}
	return describeGroups(req.Groups, submit, sizeOfGroup, finish)
}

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

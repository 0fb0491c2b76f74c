package groupapi

import (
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
	type group = kmsg.ShareGroupDescribeResponseGroup
	submit := func(name string) handler.Call[*group] {
		return handler.Submit(
			h.shareGroupShard, name, groupcoordinator.SubmitShareGroupDescribe, name)
	}
	finish := func(all []description[group]) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
		for _, d := range all {
			g := kmsg.NewShareGroupDescribeResponseGroup()
			if d.err == nil {
				g = *d.group
			} else {
				g.GroupID = d.name
				g.ErrorCode, g.ErrorMessage = h.describeError(d.err)
			}
			if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = groupOperations
			}
			resp.Groups = append(resp.Groups, g)
		}
		return resp
	}
	return describeGroups(req.GroupIDs, submit, sizeOfShareGroup, finish)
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

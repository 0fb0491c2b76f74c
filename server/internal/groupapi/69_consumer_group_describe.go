package groupapi

import (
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
	type group = kmsg.ConsumerGroupDescribeResponseGroup
	served := h.servesConsumerGroups()
	submit := func(name string) handler.Call[*group] {
		if !served {
			return handler.Call[*group]{Err: kerr.UnsupportedVersion}
		}
		return handler.Submit(
			h.namedGroupShard, name, groupcoordinator.SubmitConsumerGroupDescribe, name)
	}
	finish := func(all []description[group]) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
		for _, d := range all {
			g := kmsg.NewConsumerGroupDescribeResponseGroup()
			if d.err == nil {
				g = *d.group
			} else {
				g.Group = d.name
				g.ErrorCode, g.ErrorMessage = h.describeError(d.err)
			}
			if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = groupOperations
			}
			resp.Groups = append(resp.Groups, g)
		}
		return resp
	}
	return describeGroups(req.Groups, submit, sizeOfConsumerGroup, finish)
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

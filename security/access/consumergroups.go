package access

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// consumerGroupHeartbeat requires READ on the group and DESCRIBE on each topic that the request
// names. The handler limits a regular expression with [Guard.TopicFilter].
func consumerGroupHeartbeat(c check, req *kmsg.ConsumerGroupHeartbeatRequest) network.Pending {
	why := c.require(opRead, group(req.Group))
	for i := 0; why == nil && i < len(req.SubscribedTopicNames); i++ {
		why = c.require(opDescribe, topic(req.SubscribedTopicNames[i]))
	}
	if why != nil {
		return c.reject(&kmsg.ConsumerGroupHeartbeatResponse{ErrorCode: why.code})
	}
	return c.pass()
}

// TopicFilter returns a function that reports whether r's client may describe a topic, under the
// current ACLs. It outlives r and is safe for concurrent use. It is nil if all topics are visible.
func (g *Guard) TopicFilter(r *network.Request) func(name string) bool {
	if g.trusts(r) {
		return nil
	}
	acls := g.image().ACLs()
	subject := g.check(r, nil).subject()
	return func(name string) bool {
		return g.decide(acls, subject, opDescribe, topic(name)).Allowed
	}
}

var assignedTopicDenied = refuse(kerr.TopicAuthorizationFailed,
	"The group has described topic(s) that the client is not authorized to describe.")

// consumerGroupDescribe requires DESCRIBE on each group, and on all topics in its assignments.
func consumerGroupDescribe(c check, req *kmsg.ConsumerGroupDescribeRequest) network.Pending {
	type row = kmsg.ConsumerGroupDescribeResponseGroup
	deny := func(name string, why *refusal) row {
		out := kmsg.NewConsumerGroupDescribeResponseGroup()
		out.Group = name
		out.ErrorCode = why.code
		if why == assignedTopicDenied {
			out.ErrorMessage = why.message
		}
		return out
	}
	denied := results(split(&req.Groups, c.requireDescribeGroup), deny)
	return amend(c, func(resp *kmsg.ConsumerGroupDescribeResponse) {
		visible := map[string]bool{}
		for i := range resp.Groups {
			g := &resp.Groups[i]
			c.restrict(&g.AuthorizedOperations, group(g.Group))
			if !c.seesAssignments(g.Members, visible) {
				*g = deny(g.Group, assignedTopicDenied)
			}
		}
		resp.Groups = append(denied, resp.Groups...)
	})
}

// seesAssignments reports whether the client may describe all topics of the members' assignments.
// visible holds the topics that have passed.
func (c check) seesAssignments(
	members []kmsg.ConsumerGroupDescribeResponseGroupMember, visible map[string]bool,
) bool {
	for i := range members {
		m := &members[i]
		for _, a := range [...]*kmsg.Assignment{&m.Assignment, &m.TargetAssignment} {
			for _, t := range a.TopicPartitions {
				if !visible[t.Topic] && c.require(opDescribe, topic(t.Topic)) != nil {
					return false
				}
				visible[t.Topic] = true
			}
		}
	}
	return true
}

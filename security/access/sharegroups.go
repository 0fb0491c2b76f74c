package access

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// shareGroupHeartbeat requires READ on the group and DESCRIBE on each topic that the request names.
func shareGroupHeartbeat(c check, req *kmsg.ShareGroupHeartbeatRequest) network.Pending {
	why := c.require(opRead, group(req.GroupID))
	for i := 0; why == nil && i < len(req.SubscribedTopicNames); i++ {
		why = c.require(opDescribe, topic(req.SubscribedTopicNames[i]))
	}
	if why != nil {
		return c.reject(&kmsg.ShareGroupHeartbeatResponse{ErrorCode: why.code})
	}
	return c.pass()
}

// shareGroupDescribe requires DESCRIBE on each group, and on all topics in its assignments.
func shareGroupDescribe(c check, req *kmsg.ShareGroupDescribeRequest) network.Pending {
	deny := func(name string, why *refusal) kmsg.ShareGroupDescribeResponseGroup {
		out := kmsg.NewShareGroupDescribeResponseGroup()
		out.GroupID = name
		out.ErrorCode = why.code
		return out
	}
	denied := results(split(&req.GroupIDs, c.requireDescribeGroup), deny)
	return amend(c, func(resp *kmsg.ShareGroupDescribeResponse) {
		for i := range resp.Groups {
			g := &resp.Groups[i]
			c.restrict(&g.AuthorizedOperations, group(g.GroupID))
			if !c.seesShareAssignments(g.Members) {
				*g = deny(g.GroupID, assignedTopicDenied)
				g.ErrorMessage = assignedTopicDenied.message
			}
		}
		resp.Groups = append(denied, resp.Groups...)
	})
}

func (c check) seesShareAssignments(members []kmsg.ShareGroupDescribeResponseGroupMember) bool {
	visible := map[string]bool{}
	for i := range members {
		for _, t := range members[i].Assignment.TopicPartitions {
			if !visible[t.Topic] && c.require(opDescribe, topic(t.Topic)) != nil {
				return false
			}
			visible[t.Topic] = true
		}
	}
	return true
}

// describeShareGroupOffsets requires DESCRIBE on each group and topic. If the request names no
// topics, the response omits those that the client may not describe.
func describeShareGroupOffsets(
	c check, req *kmsg.DescribeShareGroupOffsetsRequest,
) network.Pending {
	type wanted = kmsg.DescribeShareGroupOffsetsRequestGroupTopic
	type result = kmsg.DescribeShareGroupOffsetsResponseGroupTopic
	type partition = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
	removed := split(&req.Groups, func(g kmsg.DescribeShareGroupOffsetsRequestGroup) *refusal {
		return c.require(opDescribe, group(g.GroupID))
	})
	hidden := make([][]refused[wanted], len(req.Groups))
	for i := range req.Groups {
		hidden[i] = split(&req.Groups[i].Topics, func(t wanted) *refusal {
			return c.require(opDescribe, topic(t.Topic))
		})
	}
	deny := func(t wanted, why *refusal) result {
		return result{Topic: t.Topic, Partitions: each(t.Partitions, func(p int32) partition {
			return partition{
				Partition: p, StartOffset: -1, Lag: -1,
				ErrorCode: why.code, ErrorMessage: why.message,
			}
		})}
	}
	return amend(c, func(resp *kmsg.DescribeShareGroupOffsetsResponse) {
		for i := range resp.Groups { // parallel to the request's
			if g := &resp.Groups[i]; g.ErrorCode == 0 {
				g.Topics = filter(g.Topics, func(t result) bool {
					return c.allows(opDescribe, topic(t.Topic))
				})
				g.Topics = append(g.Topics, results(hidden[i], deny)...)
			}
		}
		for _, r := range removed {
			resp.Groups = append(resp.Groups, kmsg.DescribeShareGroupOffsetsResponseGroup{
				GroupID: r.entry.GroupID, ErrorCode: r.why.code,
			})
		}
	})
}

// alterShareGroupOffsets requires READ on the group and on each topic.
func alterShareGroupOffsets(c check, req *kmsg.AlterShareGroupOffsetsRequest) network.Pending {
	type wanted = kmsg.AlterShareGroupOffsetsRequestTopic
	type result = kmsg.AlterShareGroupOffsetsResponseTopic
	type partition = kmsg.AlterShareGroupOffsetsResponseTopicPartition
	if why := c.require(opRead, group(req.GroupID)); why != nil {
		return c.reject(
			&kmsg.AlterShareGroupOffsetsResponse{ErrorCode: why.code, ErrorMessage: why.message})
	}
	removed := split(&req.Topics, func(t wanted) *refusal {
		return c.require(opRead, topic(t.Topic))
	})
	denied := results(removed, func(t wanted, why *refusal) result {
		fail := func(p kmsg.AlterShareGroupOffsetsRequestTopicPartition) partition {
			return partition{Partition: p.Partition, ErrorCode: why.code, ErrorMessage: why.message}
		}
		return result{Topic: t.Topic, Partitions: each(t.Partitions, fail)}
	})
	return amend(c, func(resp *kmsg.AlterShareGroupOffsetsResponse) {
		if resp.ErrorCode == 0 {
			resp.Topics = append(denied, resp.Topics...)
		}
	})
}

// deleteShareGroupOffsets requires DELETE on the group and READ on each topic.
func deleteShareGroupOffsets(c check, req *kmsg.DeleteShareGroupOffsetsRequest) network.Pending {
	if why := c.require(opDelete, group(req.GroupID)); why != nil {
		return c.reject(
			&kmsg.DeleteShareGroupOffsetsResponse{ErrorCode: why.code, ErrorMessage: why.message})
	}
	removed := split(&req.Topics, func(t kmsg.DeleteShareGroupOffsetsRequestTopic) *refusal {
		return c.require(opRead, topic(t.Topic))
	})
	return amend(c, func(resp *kmsg.DeleteShareGroupOffsetsResponse) {
		for _, r := range removed {
			if resp.ErrorCode == 0 {
				resp.Topics = append(resp.Topics, kmsg.DeleteShareGroupOffsetsResponseTopic{
					Topic: r.entry.Topic, ErrorCode: r.why.code, ErrorMessage: r.why.message,
				})
			}
		}
	})
}

func auditAlterShareGroupOffsets(
	t trail, req *kmsg.AlterShareGroupOffsetsRequest, resp *kmsg.AlterShareGroupOffsetsResponse,
) {
	if resp.ErrorCode != 0 || t.unknown {
		t.add(resp.ErrorCode, "group", req.GroupID)
	}
	for _, r := range resp.Topics {
		for _, p := range r.Partitions {
			t.add(p.ErrorCode, "group", req.GroupID, "topic", r.Topic, "partition", p.Partition)
		}
	}
}

func auditDeleteShareGroupOffsets(
	t trail, req *kmsg.DeleteShareGroupOffsetsRequest, resp *kmsg.DeleteShareGroupOffsetsResponse,
) {
	if resp.ErrorCode != 0 || t.unknown {
		t.add(resp.ErrorCode, "group", req.GroupID)
	}
	for _, r := range resp.Topics {
		t.add(r.ErrorCode, "group", req.GroupID, "topic", r.Topic)
	}
}

package survey

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// describeMembers is the groupStep that sets state and members.
func describeMembers(
	ctx context.Context, at kmsg.Requestor, kind GroupType, groups map[string]*Group,
) error {
	ids := slices.Collect(maps.Keys(groups))
	var req kmsg.Request = &kmsg.DescribeGroupsRequest{Version: 5, Groups: ids}
	switch kind {
	case ConsumerGroup:
		req = &kmsg.ConsumerGroupDescribeRequest{Groups: ids}
	case ShareGroup:
		req = &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: ids}
	case StreamsGroup:
		req = &kmsg.StreamsGroupDescribeRequest{Groups: ids}
	}
	resp, err := at.Request(ctx, req)
	set := func(id string, code int16, message *string, d Group) {
		g := groups[id]
		if g == nil {
			return
		}
		if code != 0 {
			g.fail(CodeError(code, message))
			return
		}
		g.State = d.State
		g.ProtocolType = d.ProtocolType
		g.Assignor = d.Assignor
		g.Epoch = d.Epoch
		g.TargetEpoch = d.TargetEpoch
		g.Members = sortMembers(d.Members)
	}
	switch resp := resp.(type) {
	case *kmsg.DescribeGroupsResponse:
		for _, row := range resp.Groups {
			if row.State == "Dead" {
				row.ErrorCode = cmp.Or(row.ErrorCode, kerr.GroupIDNotFound.Code)
			}
			set(row.Group, row.ErrorCode, row.ErrorMessage, classicGroup(row))
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		for _, row := range resp.Groups {
			set(row.Group, row.ErrorCode, row.ErrorMessage, consumerGroup(row))
		}
	case *kmsg.ShareGroupDescribeResponse:
		for _, row := range resp.Groups {
			set(row.GroupID, row.ErrorCode, row.ErrorMessage, shareGroup(row))
		}
	case *kmsg.StreamsGroupDescribeResponse:
		for _, row := range resp.Groups {
			set(row.Group, row.ErrorCode, row.ErrorMessage, streamsGroup(row))
		}
	}
	return err
}

// isOtherType reports whether err means that there is no group of the type that was asked for.
func isOtherType(err error) bool {
	return errors.Is(err, kerr.GroupIDNotFound) || errors.Is(err, kerr.UnsupportedVersion)
}

// sortMembers sorts members and their lists. The result is not nil.
func sortMembers(members []Member) []Member {
	for i := range members {
		m := &members[i]
		m.Host = strings.TrimPrefix(m.Host, "/")
		m.Topics = slices.Compact(slices.Sorted(slices.Values(m.Topics)))
		m.Assigned = sortedSet(m.Assigned)
		m.Target = sortedSet(m.Target)
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return append([]Member{}, members...)
}

func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func classicGroup(row kmsg.DescribeGroupsResponseGroup) Group {
	g := Group{State: row.State, ProtocolType: row.ProtocolType, Assignor: row.Protocol}
	for _, r := range row.Members {
		m := Member{
			ID: r.MemberID, InstanceID: textOf(r.InstanceID),
			ClientID: r.ClientID, Host: r.ClientHost,
		}
		if row.ProtocolType == "consumer" {
			m.Topics = classicTopics(r.ProtocolMetadata)
			m.Assigned = classicAssigned(r.MemberAssignment)
			m.Target = slices.Clone(m.Assigned)
		}
		g.Members = append(g.Members, m)
	}
	return g
}

// classicTopics returns the topics of a consumer's subscription, or nil if that is malformed.
func classicTopics(metadata []byte) []string {
	var subscription kmsg.ConsumerMemberMetadata
	if len(metadata) < 2 || subscription.ReadFrom(append([]byte{0, 0}, metadata[2:]...)) != nil {
		return nil // every version begins like version 0, and some clients mislabel theirs
	}
	return subscription.Topics
}

// classicAssigned returns the partitions of a consumer's assignment, or nil if that is malformed.
func classicAssigned(data []byte) (partitions []TopicPartition) {
	var assignment kmsg.ConsumerMemberAssignment
	if assignment.ReadFrom(data) != nil {
		return nil
	}
	for _, t := range assignment.Topics {
		partitions = appendPartitions(partitions, t.Topic, t.Partitions)
	}
	return partitions
}

func consumerGroup(row kmsg.ConsumerGroupDescribeResponseGroup) Group {
	partitions := func(a kmsg.Assignment) (list []TopicPartition) {
		for _, t := range a.TopicPartitions {
			list = appendPartitions(list, t.Topic, t.Partitions)
		}
		return list
	}
	g := Group{State: row.State, Assignor: row.AssignorName, Epoch: row.Epoch}
	g.TargetEpoch = row.AssignmentEpoch
	for _, r := range row.Members {
		protocol := ConsumerGroup
		if r.MemberType == 0 {
			protocol = ClassicGroup
		}
		g.Members = append(g.Members, Member{
			ID: r.MemberID, InstanceID: textOf(r.InstanceID), Epoch: r.MemberEpoch,
			ClientID: r.ClientID, Host: r.ClientHost, Protocol: protocol,
			Topics: r.SubscribedTopics, Pattern: textOf(r.SubscribedTopicRegex),
			Assigned: partitions(r.Assignment), Target: partitions(r.TargetAssignment),
		})
	}
	return g
}

func shareGroup(row kmsg.ShareGroupDescribeResponseGroup) Group {
	g := Group{State: row.GroupState, Assignor: row.Assignor, Epoch: row.GroupEpoch}
	g.TargetEpoch = row.AssignmentEpoch
	for _, r := range row.Members {
		m := Member{
			ID: r.MemberID, ClientID: r.ClientID, Host: r.ClientHost, Epoch: r.MemberEpoch,
			Topics: r.SubscribedTopicNames,
		}
		for _, t := range r.Assignment.TopicPartitions {
			m.Assigned = appendPartitions(m.Assigned, t.Topic, t.Partitions)
		}
		m.Target = slices.Clone(m.Assigned)
		g.Members = append(g.Members, m)
	}
	return g
}

// streamsGroup translates tasks to partitions: an active task reads its partition of each source
// topic of its subtopology.
func streamsGroup(row kmsg.StreamsGroupDescribeResponseGroup) Group {
	var all []string
	sources := map[string][]string{}
	if row.Topology != nil {
		for _, s := range row.Topology.Subtopologies {
			topics := slices.Clone(s.SourceTopics)
			for _, t := range s.RepartitionSourceTopics {
				topics = append(topics, t.Topic)
			}
			sources[s.SubtopologyID] = topics
			all = append(all, topics...)
		}
	}
	partitions := func(a kmsg.StreamsAssignment) (list []TopicPartition) {
		for _, tasks := range a.ActiveTasks {
			for _, topic := range sources[tasks.SubtopologyID] {
				list = appendPartitions(list, topic, tasks.Partitions)
			}
		}
		return list
	}
	g := Group{State: row.State, Assignor: textOf(row.AssignorName), Epoch: row.Epoch}
	for _, r := range row.Members {
		g.Members = append(g.Members, Member{
			ID: r.MemberID, InstanceID: textOf(r.InstanceID), Epoch: r.MemberEpoch,
			ClientID: r.ClientID, Host: r.ClientHost, Topics: all,
			Assigned: partitions(r.Assignment), Target: partitions(r.TargetAssignment),
		})
	}
	return g
}

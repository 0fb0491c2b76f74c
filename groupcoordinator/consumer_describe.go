package groupcoordinator

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
)

// ConsumerGroupDescribe replies with the *kmsg.ConsumerGroupDescribeResponseGroup of a group.
func (m *Machine) ConsumerGroupDescribe(to coordinator.Token, id string) coordinator.Output {
	row := new(kmsg.NewConsumerGroupDescribeResponseGroup())
	row.Group = id
	g, ok := findModern[*consumerGroup](m.groups, id)
	if !ok {
		why := m.notFound(id, kindConsumer)
		row.ErrorCode = why.code.Code
		row.ErrorMessage = &why.message
		return to.Reply(row)
	}
	v := m.view()
	row.State = g.stateName()
	row.Epoch = g.epoch
	row.AssignmentEpoch = g.targetEpoch
	row.AssignorName = preferredAssignor(g.assignors, v.Config(id).Consumer.Assignors)
	for _, mem := range g.sortedMembers() {
		d := &mem.details
		described := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: mem.id, InstanceID: mem.instanceID, RackID: d.rackID, MemberEpoch: mem.epoch,
			ClientID: d.clientID, ClientHost: d.clientHost,
			SubscribedTopics: d.topics, SubscribedTopicRegex: new(d.regex),
		}
		held := mem.current.assigned.assignment()
		for id, revoking := range mem.current.revoking.assignment() {
			held[id] = sortedSet(append(held[id], revoking...))
		}
		described.Assignment.TopicPartitions = namedTopics(v, held)
		described.TargetAssignment.TopicPartitions = namedTopics(v, g.targets[mem.id].Assignment)
		if !d.classic() {
			described.MemberType = 1
		}
		row.Members = append(row.Members, described)
	}
	return to.Reply(row)
}

// namedTopics returns the existing topics of a, sorted by name.
func namedTopics(v View, a assignor.Assignment) (topics []kmsg.AssignmentTopicPartition) {
	for id, partitions := range a {
		if t, ok := v.TopicByID(id); ok {
			topics = append(topics,
				kmsg.AssignmentTopicPartition{TopicID: id, Topic: t.Name, Partitions: partitions})
		}
	}
	slices.SortFunc(topics, func(a, b kmsg.AssignmentTopicPartition) int {
		return cmp.Compare(a.Topic, b.Topic)
	})
	return topics
}

package groupcoordinator

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/groupcoordinator/streamstopology"
)

// SubmitStreamsGroupDescribe queues the description of a streams group on s.
func SubmitStreamsGroupDescribe(
	s *Shard, id string,
) coordinator.Call[*kmsg.StreamsGroupDescribeResponseGroup] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return m.describeStreams(to, id)
	}
	return coordinator.Submit[*kmsg.StreamsGroupDescribeResponseGroup](s, op)
}

func (m *Machine) describeStreams(to coordinator.Token, id string) coordinator.Output {
	g, ok := findModern[*streamsGroup](m.groups, id)
	if !ok {
		return to.Fail(m.notFound(id, kindStreams))
	}
	d := kmsg.NewStreamsGroupDescribeResponseGroup()
	d.Group = id
	d.State = g.stateName()
	d.Epoch = g.epoch
	d.AssignmentEpoch = g.targetEpoch
	d.AssignorName = new("sticky")
	if t := g.topology; t != nil {
		plan := new(streamstopology.Plan)
		if t.Err == nil {
			g.replan(m.view(), t)
			plan = g.plan.Plan
		}
		d.Topology = t.Describe(plan)
	}
	for _, mem := range g.sortedMembers() {
		d.Members = append(d.Members, g.describeMember(mem))
	}
	return to.Reply(&d)
}

func (g *streamsGroup) describeMember(
	mem *streamsMember,
) kmsg.StreamsGroupDescribeResponseGroupMember {
	details := &mem.details
	notes := g.notesOf(mem)
	d := kmsg.StreamsGroupDescribeResponseGroupMember{
		MemberID: mem.id, MemberEpoch: mem.epoch, InstanceID: mem.instanceID,
		RackID: details.rackID, ClientID: details.client.ID, ClientHost: details.client.Host,
		TopologyEpoch: details.topologyEpoch, ProcessID: details.processID,
		TaskOffsets:      describeTaskOffsets(notes.offsets),
		TaskEndOffsets:   describeTaskOffsets(notes.endOffsets),
		Assignment:       mem.current.assigned.describe(),
		TargetAssignment: g.targets[mem.id].describe(),
	}
	d.UserEndpoint = (*kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint)(details.endpoint)
	for _, key := range sortedKeys(details.tags) {
		d.ClientTags = append(d.ClientTags, kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{
			Key: key, Value: details.tags[key],
		})
	}
	return d
}

func (s taskSet) describe() kmsg.StreamsAssignment {
	return kmsg.StreamsAssignment{
		ActiveTasks:  s.list(activeRole),
		StandbyTasks: s.list(standbyRole),
		WarmupTasks:  s.list(warmupRole),
	}
}

func describeTaskOffsets(offsets map[assignor.Task]int64) (list []kmsg.TaskOffset) {
	for task, offset := range offsets {
		list = append(list, kmsg.TaskOffset{
			SubtopologyID: task.Subtopology, Partition: task.Partition, Offset: offset,
		})
	}
	slices.SortFunc(list, func(a, b kmsg.TaskOffset) int {
		return cmp.Or(strings.Compare(a.SubtopologyID, b.SubtopologyID),
			cmp.Compare(a.Partition, b.Partition))
	})
	return list
}

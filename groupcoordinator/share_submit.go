package groupcoordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

// SubmitShareGroupHeartbeat queues shareGroups.ShareGroupHeartbeat on s.
func SubmitShareGroupHeartbeat(
	s *Shard, c Client, r *kmsg.ShareGroupHeartbeatRequest,
) coordinator.Call[*kmsg.ShareGroupHeartbeatResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return shareGroups{m}.ShareGroupHeartbeat(now, to, c, r)
	}
	return coordinator.Submit[*kmsg.ShareGroupHeartbeatResponse](s, op)
}

// SubmitShareGroupDescribe queues shareGroups.ShareGroupDescribe on s.
func SubmitShareGroupDescribe(
	s *Shard, id string,
) coordinator.Call[*kmsg.ShareGroupDescribeResponseGroup] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return shareGroups{m}.ShareGroupDescribe(to, id)
	}
	return coordinator.Submit[*kmsg.ShareGroupDescribeResponseGroup](s, op)
}

// SubmitShareOffsetTopics queues shareGroups.ShareOffsetTopics on s.
func SubmitShareOffsetTopics(
	s *Shard, id string,
) coordinator.Call[[]kmsg.DescribeShareGroupOffsetsRequestGroupTopic] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return shareGroups{m}.ShareOffsetTopics(to, id)
	}
	return coordinator.Submit[[]kmsg.DescribeShareGroupOffsetsRequestGroupTopic](s, op)
}

// SubmitAlterShareGroupOffsets queues shareGroups.AlterShareGroupOffsets on s.
func SubmitAlterShareGroupOffsets(
	s *Shard, r *kmsg.AlterShareGroupOffsetsRequest,
) coordinator.Call[*kmsg.AlterShareGroupOffsetsResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return shareGroups{m}.AlterShareGroupOffsets(now, to, r)
	}
	return coordinator.Submit[*kmsg.AlterShareGroupOffsetsResponse](s, op)
}

// SubmitDeleteShareGroupOffsets queues shareGroups.DeleteShareGroupOffsets on s.
func SubmitDeleteShareGroupOffsets(
	s *Shard, r *kmsg.DeleteShareGroupOffsetsRequest,
) coordinator.Call[*kmsg.DeleteShareGroupOffsetsResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return shareGroups{m}.DeleteShareGroupOffsets(now, to, r)
	}
	return coordinator.Submit[*kmsg.DeleteShareGroupOffsetsResponse](s, op)
}

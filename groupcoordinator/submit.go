package groupcoordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

// Shard runs a Machine on one partition of __consumer_offsets.
type Shard = coordinator.Shard[*Machine]

// Client identifies the sender of a request, as DescribeGroups reports it.
type Client struct {
	ID   string
	Host string // in Kafka's format: "/127.0.0.1"
}

// SubmitJoinGroup queues [Machine.JoinGroup] on s.
func SubmitJoinGroup(
	s *Shard, c Client, r *kmsg.JoinGroupRequest,
) coordinator.Call[*kmsg.JoinGroupResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.JoinGroup(now, to, c, r)
	}
	return coordinator.Submit[*kmsg.JoinGroupResponse](s, op)
}

// SubmitSyncGroup queues [Machine.SyncGroup] on s.
func SubmitSyncGroup(s *Shard, r *kmsg.SyncGroupRequest) coordinator.Call[*kmsg.SyncGroupResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.SyncGroup(now, to, r)
	}
	return coordinator.Submit[*kmsg.SyncGroupResponse](s, op)
}

// SubmitHeartbeat queues [Machine.Heartbeat] on s.
func SubmitHeartbeat(s *Shard, r *kmsg.HeartbeatRequest) coordinator.Call[*kmsg.HeartbeatResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.Heartbeat(now, to, r)
	}
	return coordinator.Submit[*kmsg.HeartbeatResponse](s, op)
}

// SubmitLeaveGroup queues [Machine.LeaveGroup] on s.
func SubmitLeaveGroup(
	s *Shard, r *kmsg.LeaveGroupRequest,
) coordinator.Call[*kmsg.LeaveGroupResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.LeaveGroup(now, to, r)
	}
	return coordinator.Submit[*kmsg.LeaveGroupResponse](s, op)
}

// SubmitOffsetCommit queues [Machine.OffsetCommit] on s.
func SubmitOffsetCommit(
	s *Shard, r *kmsg.OffsetCommitRequest,
) coordinator.Call[*kmsg.OffsetCommitResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.afterMoves(now, to, r.Group, nil, func(now time.Time) coordinator.Output {
			return m.OffsetCommit(now, to, r)
		})
	}
	return coordinator.Submit[*kmsg.OffsetCommitResponse](s, op)
}

// SubmitTxnOffsetCommit queues [Machine.TxnOffsetCommit] on s.
func SubmitTxnOffsetCommit(
	s *Shard, r *kmsg.TxnOffsetCommitRequest, guard any,
) coordinator.Call[*kmsg.TxnOffsetCommitResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.afterMoves(now, to, r.Group, nil, func(now time.Time) coordinator.Output {
			return m.TxnOffsetCommit(now, to, r, guard)
		})
	}
	return coordinator.Submit[*kmsg.TxnOffsetCommitResponse](s, op)
}

// SubmitOffsetFetch queues [Machine.OffsetFetch] on s.
func SubmitOffsetFetch(
	s *Shard, r *kmsg.OffsetFetchRequestGroup, requireStable bool,
) coordinator.Call[*kmsg.OffsetFetchResponseGroup] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.afterMoves(now, to, r.Group, nil, func(time.Time) coordinator.Output {
			return m.OffsetFetch(to, r, requireStable)
		})
	}
	return coordinator.Submit[*kmsg.OffsetFetchResponseGroup](s, op)
}

// SubmitOffsetDelete queues [Machine.OffsetDelete] on s.
func SubmitOffsetDelete(
	s *Shard, r *kmsg.OffsetDeleteRequest,
) coordinator.Call[*kmsg.OffsetDeleteResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.afterMoves(now, to, r.Group, nil, func(time.Time) coordinator.Output {
			return m.OffsetDelete(to, r)
		})
	}
	return coordinator.Submit[*kmsg.OffsetDeleteResponse](s, op)
}

// SubmitDescribeGroup queues [Machine.DescribeGroup] on s.
func SubmitDescribeGroup(
	s *Shard, id string, version int16,
) coordinator.Call[*kmsg.DescribeGroupsResponseGroup] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return m.DescribeGroup(to, id, version)
	}
	return coordinator.Submit[*kmsg.DescribeGroupsResponseGroup](s, op)
}

// SubmitListGroups queues [Machine.ListGroups] on s.
func SubmitListGroups(
	s *Shard, states, types []string,
) coordinator.Call[[]kmsg.ListGroupsResponseGroup] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return m.ListGroups(to, states, types)
	}
	return coordinator.Submit[[]kmsg.ListGroupsResponseGroup](s, op)
}

// SubmitDeleteGroup queues [Machine.DeleteGroup] on s.
func SubmitDeleteGroup(s *Shard, id string) coordinator.Call[*kmsg.DeleteGroupsResponseGroup] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return m.DeleteGroup(to, id)
	}
	return coordinator.Submit[*kmsg.DeleteGroupsResponseGroup](s, op)
}

// SubmitForgetTopic queues [Machine.ForgetTopic] on s. idOf returns the current ID of a topic, or
// zero. It is called on the shard, so it knows the topic of every earlier commit.
func SubmitForgetTopic(
	s *Shard, topic string, idOf func(topic string) [16]byte,
) coordinator.Call[struct{}] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return m.ForgetTopic(to, topic, idOf(topic))
	}
	return coordinator.Submit[struct{}](s, op)
}

// SubmitSummarize queues [Machine.Summarize] on s.
func SubmitSummarize(s *Shard) coordinator.Call[Summary] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return m.Summarize(to)
	}
	return coordinator.Submit[Summary](s, op)
}

// SubmitConsumerGroupHeartbeat queues [Machine.ConsumerGroupHeartbeat] on s.
func SubmitConsumerGroupHeartbeat(
	s *Shard, h ConsumerHeartbeat,
) coordinator.Call[*kmsg.ConsumerGroupHeartbeatResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.ConsumerGroupHeartbeat(now, to, h)
	}
	return coordinator.Submit[*kmsg.ConsumerGroupHeartbeatResponse](s, op)
}

// SubmitConsumerGroupDescribe queues [Machine.ConsumerGroupDescribe] on s.
func SubmitConsumerGroupDescribe(
	s *Shard, id string,
) coordinator.Call[*kmsg.ConsumerGroupDescribeResponseGroup] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return m.ConsumerGroupDescribe(to, id)
	}
	return coordinator.Submit[*kmsg.ConsumerGroupDescribeResponseGroup](s, op)
}

// SubmitShareGroupHeartbeat queues a heartbeat on s. r must have passed
// [CheckShareGroupHeartbeat].
func SubmitShareGroupHeartbeat(
	s *Shard, c Client, r *kmsg.ShareGroupHeartbeatRequest,
) coordinator.Call[*kmsg.ShareGroupHeartbeatResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.shareGroupHeartbeat(now, to, c, r)
	}
	return coordinator.Submit[*kmsg.ShareGroupHeartbeatResponse](s, op)
}

// SubmitShareGroupDescribe queues the description of a share group on s.
func SubmitShareGroupDescribe(
	s *Shard, id string,
) coordinator.Call[*kmsg.ShareGroupDescribeResponseGroup] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return m.shareGroupDescribe(to, id)
	}
	return coordinator.Submit[*kmsg.ShareGroupDescribeResponseGroup](s, op)
}

// SubmitShareOffsetTopics queues a listing of the initialized partitions of a share group on s.
func SubmitShareOffsetTopics(
	s *Shard, id string,
) coordinator.Call[[]kmsg.DescribeShareGroupOffsetsRequestGroupTopic] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		return m.shareOffsetTopics(to, id)
	}
	return coordinator.Submit[[]kmsg.DescribeShareGroupOffsetsRequestGroupTopic](s, op)
}

// SubmitAlterShareGroupOffsets queues a reset of the start offsets of an empty share group on s.
func SubmitAlterShareGroupOffsets(
	s *Shard, r *kmsg.AlterShareGroupOffsetsRequest,
) coordinator.Call[*kmsg.AlterShareGroupOffsetsResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.alterShareGroupOffsets(now, to, r)
	}
	return coordinator.Submit[*kmsg.AlterShareGroupOffsetsResponse](s, op)
}

// SubmitDeleteShareGroupOffsets queues the deletion of topics from an empty share group on s.
func SubmitDeleteShareGroupOffsets(
	s *Shard, r *kmsg.DeleteShareGroupOffsetsRequest,
) coordinator.Call[*kmsg.DeleteShareGroupOffsetsResponse] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.deleteShareGroupOffsets(now, to, r)
	}
	return coordinator.Submit[*kmsg.DeleteShareGroupOffsetsResponse](s, op)
}

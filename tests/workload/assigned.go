package workload

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// serialTag is a tagged field that numbers a member's heartbeats. Brokers skip it.
	serialTag = 1000

	// rebalanceTimeoutMillis is longer than the life of a member.
	rebalanceTimeoutMillis = 300_000
)

// An assignedGroup is the history of a consumer or streams group. Groups.mu guards it.
type assignedGroup struct {
	members map[string]*assignedMember
	gained  map[int32]int32   // by partition, the highest epoch at which a member has got it
	commits map[int64]*commit // by offset, which is the time at which the commit began
	latest  map[int32]int64   // by partition, the highest acknowledged offset
}

func newAssignedGroup() *assignedGroup {
	return &assignedGroup{
		members: map[string]*assignedMember{}, gained: map[int32]int32{},
		commits: map[int64]*commit{}, latest: map[int32]int64{},
	}
}

// A commit is one OffsetCommit request.
type commit struct {
	partition int32
	// appliedBy is the time after which it cannot take effect: 0 if it was rejected, and the
	// maximum while its outcome is unknown.
	appliedBy int64
	handled   int // more than once if the network has duplicated it
}

// An assignedMember commits offsets for the partitions that it owns.
type assignedMember struct {
	*client
	history *assignedGroup
	id      string
	epoch   int32
	topicID [16]byte
	owned   map[int32]int32 // by partition, the epoch at which it received it
	standby []kmsg.TaskIDs
	sent    uint32

	// Guarded by Groups.mu.
	handled uint32 // the highest serial number
	// late is set if one of its heartbeats may arrive after a later one. That can release a
	// partition that the member still has, as in Kafka.
	late bool
}

func (c *client) newAssignedMember(id string) *assignedMember {
	m := &assignedMember{client: c, history: c.assigned[c.group], id: id}
	c.locked(func(int64) { m.history.members[id] = m })
	return m
}

func (m *assignedMember) observe(tags *kmsg.Tags) {
	tags.Each(func(_ uint32, value []byte) {
		serial := binary.BigEndian.Uint32(value)
		m.late = m.late || serial <= m.handled
		m.handled = max(m.handled, serial)
	})
}

func (m *assignedMember) partitions() []int32 { return slices.Sorted(maps.Keys(m.owned)) }

func (m *assignedMember) heartbeat(leave bool) error {
	m.sent++
	var tags kmsg.Tags
	tags.Set(serialTag, binary.BigEndian.AppendUint32(nil, m.sent))
	if leave {
		m.epoch = -1
	}
	beat := m.consumerHeartbeat
	if m.group == streamsGroup {
		beat = m.streamsHeartbeat
	}
	partitions, err := beat(tags)
	m.locked(func(int64) {
		if err != nil {
			_, answered := err.(*kerr.Error)
			m.late = m.late || !answered
			return
		}
		owned := map[int32]int32{}
		for _, p := range partitions {
			owned[p] = cmp.Or(m.owned[p], m.epoch)
			m.history.gained[p] = max(m.history.gained[p], owned[p])
		}
		m.owned = owned
	})
	return err
}

func (m *assignedMember) consumerHeartbeat(tags kmsg.Tags) (partitions []int32, err error) {
	req := &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: m.group, MemberID: m.id, MemberEpoch: m.epoch, UnknownTags: tags,
		RebalanceTimeoutMillis: rebalanceTimeoutMillis, SubscribedTopicNames: []string{m.Topic},
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
	partitions = m.partitions()
	if len(partitions) > 0 {
		req.Topics = append(req.Topics,
			kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: m.topicID, Partitions: partitions})
	}
	resp, err := sendToCoordinator(m.router, m.group, req,
		func(r *kmsg.ConsumerGroupHeartbeatResponse) int16 { return r.ErrorCode })
	if err != nil {
		return nil, err
	}
	m.epoch = resp.MemberEpoch
	if resp.Assignment != nil {
		partitions = nil
		for _, t := range resp.Assignment.Topics {
			m.topicID = t.TopicID
			partitions = t.Partitions
		}
	}
	return partitions, nil
}

func (m *assignedMember) streamsHeartbeat(tags kmsg.Tags) (partitions []int32, err error) {
	none := []kmsg.TaskIDs{}
	req := &kmsg.StreamsGroupHeartbeatRequest{
		Version: 1, Group: m.group, MemberID: m.id, MemberEpoch: m.epoch, UnknownTags: tags,
		RebalanceTimeoutMillis: rebalanceTimeoutMillis, ProcessID: &m.id,
		ActiveTasks: none, StandbyTasks: append(none, m.standby...), WarmupTasks: none,
	}
	partitions = m.partitions()
	if len(partitions) > 0 {
		req.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: partitions}}
	}
	if m.epoch == 0 {
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{
				SubtopologyID: "0", SourceTopics: []string{m.Topic},
				StateChangelogTopics: []kmsg.TopicInfo{
					{Topic: m.group + "-changelog", ReplicationFactor: m.Replicas},
				},
			}},
		}
	}
	resp, err := sendToCoordinator(m.router, m.group, req,
		func(r *kmsg.StreamsGroupHeartbeatResponse) int16 { return r.ErrorCode })
	if err != nil {
		return nil, err
	}
	m.epoch = resp.MemberEpoch
	if resp.ActiveTasks != nil {
		partitions = nil
		m.standby = resp.StandbyTasks
		for _, t := range resp.ActiveTasks {
			partitions = t.Partitions
		}
	}
	return partitions, nil
}

// work reads the offset of an owned partition and commits a new one.
func (m *assignedMember) work() {
	if owned := m.partitions(); len(owned) > 0 {
		p := owned[m.random.IntN(len(owned))]
		m.checkOffset(p)
		m.commit(p)
	}
}

// commit also checks that a member cannot commit once another received its partition.
func (m *assignedMember) commit(partition int32) {
	var offset int64
	var superseded bool
	began := time.Now()
	c := &commit{partition: partition, appliedBy: math.MaxInt64}
	m.locked(func(now int64) {
		offset = now
		superseded = m.history.gained[partition] > m.owned[partition]
		m.history.commits[offset] = c
	})
	_, err := sendToCoordinator(m.router, m.group, &kmsg.OffsetCommitRequest{
		Version: 9, Group: m.group, MemberID: m.id, Generation: m.epoch,
		Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: m.Topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{
				{Partition: partition, Offset: offset, LeaderEpoch: -1},
			},
		}},
	}, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	m.locked(func(now int64) {
		switch {
		case isEvicted(err):
			c.appliedBy = 0
		case err != nil:
			m.tolerate("OffsetCommit", err)
		case superseded && !m.late:
			m.Fail("%s has committed for partition %d, which another member has", m.id, partition)
		default:
			c.appliedBy = now
			m.progress[m.group] = began
			m.history.latest[partition] = max(m.history.latest[partition], offset)
		}
	})
}

// checkOffset checks that a partition's offset is the last acknowledged one, or one that may have
// been applied after it.
func (m *assignedMember) checkOffset(partition int32) {
	var latest int64
	m.locked(func(int64) { latest = m.history.latest[partition] })
	resp, err := sendToCoordinator(m.router, m.group, &kmsg.OffsetFetchRequest{
		Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{{
			Group: m.group, MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{
				{Topic: m.Topic, Partitions: []int32{partition}},
			},
		}},
	}, func(r *kmsg.OffsetFetchResponse) int16 { return r.Groups[0].ErrorCode })
	m.tolerate("OffsetFetch", err)
	if err != nil {
		return
	}
	got := resp.Groups[0].Topics[0].Partitions[0].Offset
	m.locked(func(int64) {
		c := m.history.commits[got]
		if got == -1 && latest == 0 ||
			c != nil && c.partition == partition && (c.appliedBy > latest || c.handled > 1) {
			return
		}
		m.Fail("group %s has offset %d for partition %d after %d was acknowledged",
			m.group, got, partition, latest)
	})
}

package explain

import (
	"context"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
)

// A consumer is a member of the group "g" that does only what a test tells it to.
type consumer struct {
	*client
	kind     survey.GroupType
	topics   []string
	instance *string
	member   string
	epoch    int32

	owned     []kmsg.ConsumerGroupHeartbeatRequestTopic
	clings    bool // it does not give up partitions
	tasks     []kmsg.TaskIDs
	session   int32 // the epoch of its share session
	offset    int64
	maxBytes  int32
	isolation int8
}

func (s *scenario) consumer(kind survey.GroupType, id string) *consumer {
	return &consumer{
		client: s.connect(id), kind: kind, topics: []string{orders.Topic}, maxBytes: 1 << 20,
	}
}

// member returns a consumer that has joined as the only member, and has its assignment.
func (s *scenario) member(kind survey.GroupType, id string) *consumer {
	c := s.consumer(kind, id)
	c.start()
	return c
}

func (c *consumer) start() {
	if c.kind == survey.ClassicGroup {
		c.join()
		c.sync()
		return
	}
	c.member = c.id
	c.epoch = 0
	c.beat()
	c.pass(7*time.Second, c.beat)
}

func (c *consumer) joinRequest() *kmsg.JoinGroupRequest {
	req := &kmsg.JoinGroupRequest{
		Version: 3, Group: "g", SessionTimeoutMillis: 45_000, RebalanceTimeoutMillis: 300_000,
		MemberID: c.member, InstanceID: c.instance, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{
			Name: "range", Metadata: (&kmsg.ConsumerMemberMetadata{Topics: c.topics}).AppendTo(nil),
		}},
	}
	if c.instance != nil {
		req.Version = 5
	}
	return req
}

func (c *consumer) join() {
	resp := c.send(c.joinRequest()).(*kmsg.JoinGroupResponse)
	c.member = resp.MemberID
	c.epoch = resp.Generation
}

// joinLater sends a JoinGroup, and returns the function that waits for its response.
func (c *consumer) joinLater() func() {
	done := make(chan kmsg.Response, 1)
	go func() {
		resp, _ := c.conn.Request(context.Background(), c.joinRequest())
		done <- resp
	}()
	synctest.Wait()
	return func() {
		resp := (<-done).(*kmsg.JoinGroupResponse)
		c.member = resp.MemberID
		c.epoch = resp.Generation
	}
}

// sync assigns orders-0 to c, if it is the leader and subscribes to it.
func (c *consumer) sync() {
	var a kmsg.ConsumerMemberAssignment
	if c.topics[0] == orders.Topic {
		a.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: orders.Topic,
			Partitions: []int32{0}}}
	}
	c.send(&kmsg.SyncGroupRequest{
		Group: "g", Generation: c.epoch, MemberID: c.member,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: c.member, MemberAssignment: a.AppendTo(nil)},
		},
	})
}

func (c *consumer) beat() {
	switch c.kind {
	case survey.ClassicGroup:
		c.send(&kmsg.HeartbeatRequest{Group: "g", Generation: c.epoch, MemberID: c.member})
	case survey.ConsumerGroup:
		resp := c.send(&kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: "g", MemberID: c.member, MemberEpoch: c.epoch,
			InstanceID:             c.instance,
			RebalanceTimeoutMillis: 300_000, SubscribedTopicNames: c.topics,
			Topics: append([]kmsg.ConsumerGroupHeartbeatRequestTopic{}, c.owned...),
		}).(*kmsg.ConsumerGroupHeartbeatResponse)
		c.epoch = resp.MemberEpoch
		if resp.Assignment != nil && !c.clings {
			c.owned = nil
			for _, t := range resp.Assignment.Topics {
				c.owned = append(c.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{
					TopicID: t.TopicID, Partitions: t.Partitions,
				})
			}
		}
	case survey.ShareGroup:
		c.epoch = c.send(&kmsg.ShareGroupHeartbeatRequest{
			Version: 1, GroupID: "g", MemberID: c.member, MemberEpoch: c.epoch,
			SubscribedTopicNames: c.topics,
		}).(*kmsg.ShareGroupHeartbeatResponse).MemberEpoch
	case survey.StreamsGroup:
		c.beatStreams()
	}
}

func (c *consumer) beatStreams() {
	none := []kmsg.TaskIDs{}
	req := &kmsg.StreamsGroupHeartbeatRequest{
		Group: "g", MemberID: c.member, MemberEpoch: c.epoch, RebalanceTimeoutMillis: 300_000,
		ActiveTasks: append(none, c.tasks...), StandbyTasks: none, WarmupTasks: none,
		ProcessID: &c.id,
	}
	if c.epoch == 0 {
		sub := kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			SubtopologyID: "0", SourceTopics: c.topics,
		}
		if len(c.topics) == 2 {
			sub.CopartitionGroups = append(sub.CopartitionGroups,
				kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{
					SourceTopics: []int16{0, 1},
				})
		}
		req.Topology = new(kmsg.StreamsGroupHeartbeatRequestTopology)
		req.Topology.Subtopologies = append(req.Topology.Subtopologies, sub)
	}
	resp := c.send(req).(*kmsg.StreamsGroupHeartbeatResponse)
	c.must(survey.CodeError(resp.ErrorCode, resp.ErrorMessage))
	c.epoch = resp.MemberEpoch
	if resp.ActiveTasks != nil {
		c.tasks = resp.ActiveTasks
	}
}

func (c *consumer) leave(reason string) {
	c.send(&kmsg.LeaveGroupRequest{
		Version: 5, Group: "g",
		Members: []kmsg.LeaveGroupRequestMember{{MemberID: c.member, Reason: &reason}},
	})
	c.member = ""
}

func (c *consumer) fetch() {
	c.send(&kmsg.FetchRequest{
		Version: 11, ReplicaID: -1, MaxBytes: 50 << 20, SessionEpoch: -1,
		IsolationLevel: c.isolation,
		Topics: []kmsg.FetchRequestTopic{{
			Topic: orders.Topic, Partitions: []kmsg.FetchRequestTopicPartition{
				{FetchOffset: c.offset, CurrentLeaderEpoch: -1, PartitionMaxBytes: c.maxBytes},
			},
		}},
	})
}

func (c *consumer) commit() {
	resp := c.send(&kmsg.OffsetCommitRequest{
		Version: 9, Group: "g", Generation: c.epoch, MemberID: c.member,
		Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: orders.Topic,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: c.offset,
				LeaderEpoch: -1}},
		}},
	}).(*kmsg.OffsetCommitResponse)
	c.must(survey.CodeError(resp.Topics[0].Partitions[0].ErrorCode, nil))
}

// acquire locks up to n records of a share group.
func (c *consumer) acquire(n int32) []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord {
	resp := c.send(&kmsg.ShareFetchRequest{
		Version: 1, GroupID: new("g"), MemberID: &c.member, ShareSessionEpoch: c.session,
		MaxWaitMillis: 100, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: n, BatchSize: n,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID: c.topicID(), Partitions: []kmsg.ShareFetchRequestTopicPartition{{}},
		}},
	}).(*kmsg.ShareFetchResponse)
	c.must(survey.CodeError(resp.ErrorCode, resp.ErrorMessage))
	c.session++
	if len(resp.Topics) == 0 {
		return nil
	}
	return resp.Topics[0].Partitions[0].AcquiredRecords
}

func (c *consumer) accept(records []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord) {
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	for _, r := range records {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches,
			kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				FirstOffset: r.FirstOffset, LastOffset: r.LastOffset, AcknowledgeTypes: []int8{1},
			})
	}
	c.send(&kmsg.ShareAcknowledgeRequest{
		Version: 1, GroupID: new("g"), MemberID: &c.member, ShareSessionEpoch: c.session,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID: c.topicID(), Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p},
		}},
	})
	c.session++
}

// poll is one round of a consumer that has nothing to read.
func (c *consumer) poll() {
	c.beat()
	if c.kind == survey.ShareGroup {
		c.accept(c.acquire(1))
		return
	}
	c.fetch()
	c.commit()
}

// work is one round that processes one record.
func (c *consumer) work() {
	c.offset++
	c.poll()
}

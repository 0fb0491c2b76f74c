package main

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// expiring creates a transactional id and waits for its tombstone. The broker must expire ids soon.
func expiring(b *broker) {
	b.createTopic("input", 2)
	p := b.newProducer("tx-dead")
	b.put("input", 0, "tx-dead", 0, p, kv(t0, "k", "before tx-dead expires"))
	b.end("tx-dead", p, true)
	const notFound = 105
	until("the end of tx-dead", func() bool {
		_, code := b.state("tx-dead")
		return code == notFound
	})
}

// coordinators writes records of every kind to the internal topics.
func coordinators(b *broker) {
	classicCoordinators(b)
	b.consumerGroup()
	b.shareGroup()
}

// classicCoordinators writes the records of transactions and classic groups.
func classicCoordinators(b *broker) {
	b.awaitLeaders("input", 2)
	for i := range int64(4) {
		b.put("input", int32(i%2), "", 0, nil, kv(t0+i, "k", "v"))
	}
	b.transactionalIDs()
	b.classicGroup()
	b.coordinator(0, "simple-group")
	b.commitOffsets("simple-group", "", -1, "", 1, 1)
	b.deleteOffset("simple-group", 1)
}

// transactionalIDs creates a transactional id in each stable state.
func (b *broker) transactionalIDs() {
	b.newProducer("tx-empty")
	commit := b.newProducer("tx-commit")
	abort := b.newProducer("tx-abort")
	ongoing := b.newProducer("tx-ongoing")
	send := func(id string, p *producer, partition int32) {
		p.sequence = 0 // each partition gets one batch of each epoch
		b.put("input", partition, id, 0, p, kv(t0, id, "v"))
	}
	send("tx-commit", commit, 0)
	send("tx-commit", commit, 1)
	b.end("tx-commit", commit, true)
	send("tx-abort", abort, 0)
	b.end("tx-abort", abort, false)
	send("tx-ongoing", ongoing, 1)
	b.txnOffsets("tx-ongoing", ongoing)
	send("tx-fenced", b.newProducer("tx-fenced"), 0)
	b.newProducer("tx-fenced") // aborts the previous producer's transaction

	// Commit a transaction without records, using transaction protocol version 1.
	const id = "tx-first-protocol"
	first := b.newProducer(id)
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	add.TransactionalID = id
	add.ProducerID = first.id
	add.ProducerEpoch = first.epoch
	t := kmsg.NewAddPartitionsToTxnRequestTopic()
	t.Topic = "input"
	t.Partitions = []int32{0, 1}
	add.Topics = append(add.Topics, t)
	for _, p := range request[*kmsg.AddPartitionsToTxnResponse](b, 3, add).Topics[0].Partitions {
		mustSucceed("add a partition", p.ErrorCode)
	}
	end := kmsg.NewPtrEndTxnRequest()
	end.TransactionalID = id
	end.ProducerID = first.id
	end.ProducerEpoch = first.epoch
	end.Commit = true
	mustSucceed("end of "+id, request[*kmsg.EndTxnResponse](b, 4, end).ErrorCode)
}

// txnOffsets commits an offset within a transaction.
func (b *broker) txnOffsets(id string, p *producer) {
	b.coordinator(0, "tx-group")
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID = id
	req.Group = "tx-group"
	req.ProducerID = p.id
	req.ProducerEpoch = p.epoch
	req.Generation = -1
	t := kmsg.NewTxnOffsetCommitRequestTopic()
	part := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	t.Topic = "input"
	part.Offset = 1
	part.LeaderEpoch = 0
	t.Partitions = append(t.Partitions, part)
	req.Topics = append(req.Topics, t)
	until("offsets in a transaction", func() bool {
		resp := request[*kmsg.TxnOffsetCommitResponse](b, 5, req)
		return resp.Topics[0].Partitions[0].ErrorCode == 0
	})
}

func (b *broker) commitOffsets(
	group, member string, generation int32, metadata string, offsets ...int64,
) {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	req.MemberID = member
	req.Generation = generation
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic = "input"
	for i, offset := range offsets {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition = int32(i)
		p.Offset = offset
		p.LeaderEpoch = 0
		p.Metadata = &metadata
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	mustSucceed("offsets of "+group,
		request[*kmsg.OffsetCommitResponse](b, 9, req).Topics[0].Partitions[0].ErrorCode)
}

func (b *broker) deleteOffset(group string, partition int32) {
	req := kmsg.NewPtrOffsetDeleteRequest()
	req.Group = group
	t := kmsg.NewOffsetDeleteRequestTopic()
	t.Topic = "input"
	t.Partitions = []kmsg.OffsetDeleteRequestTopicPartition{{Partition: partition}}
	req.Topics = append(req.Topics, t)
	mustSucceed("delete an offset", request[*kmsg.OffsetDeleteResponse](b, 0, req).ErrorCode)
}

// classicGroup creates a stable group with one member and offsets.
func (b *broker) classicGroup() {
	const group = "classic-group"
	b.coordinator(0, group)
	subscription := kmsg.NewConsumerMemberMetadata()
	subscription.Topics = []string{"input"}
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group = group
	join.SessionTimeoutMillis = 300_000
	join.RebalanceTimeoutMillis = 300_000
	join.ProtocolType = "consumer"
	join.Protocols = []kmsg.JoinGroupRequestProtocol{
		{Name: "range", Metadata: subscription.AppendTo(nil)},
	}
	var joined *kmsg.JoinGroupResponse
	until("a member of "+group, func() bool {
		joined = request[*kmsg.JoinGroupResponse](b, 9, join)
		join.MemberID = joined.MemberID
		return joined.ErrorCode == 0
	})
	assignment := kmsg.NewConsumerMemberAssignment()
	assignment.Topics = []kmsg.ConsumerMemberAssignmentTopic{
		{Topic: "input", Partitions: []int32{0, 1}},
	}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group = group
	sync.Generation = joined.Generation
	sync.MemberID = joined.MemberID
	sync.ProtocolType = joined.ProtocolType
	sync.Protocol = joined.Protocol
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{
		{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)},
	}
	mustSucceed("sync of "+group, request[*kmsg.SyncGroupResponse](b, 5, sync).ErrorCode)
	b.commitOffsets(group, joined.MemberID, joined.Generation, "first", 1, 2)
	b.commitOffsets(group, joined.MemberID, joined.Generation, "second", 2, 2)
}

// consumerGroup creates a KIP-848 group with one member.
func (b *broker) consumerGroup() {
	const group = "consumer-group"
	b.coordinator(0, group)
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group = group
	req.MemberID = protocol.NewUUID().String()
	req.RebalanceTimeoutMillis = 300_000
	req.SubscribedTopicNames = []string{"input"}
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	var resp *kmsg.ConsumerGroupHeartbeatResponse
	until("an assignment of "+group, func() bool {
		resp = request[*kmsg.ConsumerGroupHeartbeatResponse](b, 1, req)
		if resp.ErrorCode != 0 {
			return false
		}
		req.MemberEpoch = resp.MemberEpoch
		req.RebalanceTimeoutMillis = -1
		req.SubscribedTopicNames = nil
		req.Topics = nil
		return resp.Assignment != nil && len(resp.Assignment.Topics) > 0
	})
	for _, t := range resp.Assignment.Topics {
		req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{
			TopicID: t.TopicID, Partitions: t.Partitions,
		})
	}
	mustSucceed("heartbeat of "+group,
		request[*kmsg.ConsumerGroupHeartbeatResponse](b, 1, req).ErrorCode)
	b.commitOffsets(group, req.MemberID, req.MemberEpoch, "by epoch", 1, 1)
}

// shareGroup creates a share group that has accepted, released and rejected records.
func (b *broker) shareGroup() {
	const group = "share-group"
	earliest := "earliest"
	config := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType = kmsg.ConfigResourceTypeGroupConfig
	r.ResourceName = group
	r.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{
		{Name: "share.auto.offset.reset", Value: &earliest},
	}
	config.Resources = append(config.Resources, r)
	mustSucceed("config of "+group,
		request[*kmsg.IncrementalAlterConfigsResponse](b, 1, config).Resources[0].ErrorCode)
	b.coordinator(0, group)
	member := protocol.NewUUID().String()
	beat := kmsg.NewPtrShareGroupHeartbeatRequest()
	beat.GroupID = group
	beat.MemberID = member
	beat.SubscribedTopicNames = []string{"input"}
	var resp *kmsg.ShareGroupHeartbeatResponse
	until("an assignment of "+group, func() bool {
		resp = request[*kmsg.ShareGroupHeartbeatResponse](b, 1, beat)
		if resp.ErrorCode != 0 {
			return false
		}
		beat.MemberEpoch = resp.MemberEpoch
		return resp.Assignment != nil && len(resp.Assignment.TopicPartitions) > 0
	})
	fetch := kmsg.NewPtrShareFetchRequest()
	fetch.GroupID = &beat.GroupID
	fetch.MemberID = &member
	fetch.MaxWaitMillis = 1000
	fetch.MinBytes = 1
	fetch.MaxBytes = 1 << 20
	fetch.MaxRecords = 10
	fetch.BatchSize = 10
	assigned := resp.Assignment.TopicPartitions[0]
	t := kmsg.NewShareFetchRequestTopic()
	t.TopicID = assigned.TopicID
	for _, p := range assigned.Partitions {
		part := kmsg.NewShareFetchRequestTopicPartition()
		part.Partition = p
		t.Partitions = append(t.Partitions, part)
	}
	fetch.Topics = append(fetch.Topics, t)
	until("records for "+group, func() bool {
		got := request[*kmsg.ShareFetchResponse](b, 1, fetch)
		mustSucceed("fetch of "+group, got.ErrorCode)
		fetch.ShareSessionEpoch++
		fetch.Topics = nil
		acknowledged := 0
		for _, topic := range got.Topics {
			if n := b.acknowledge(fetch, topic); n > 0 {
				acknowledged += n
				fetch.ShareSessionEpoch++
			}
		}
		return acknowledged > 0
	})
	wait(500 * time.Millisecond) // Kafka writes the state after it responds
}

// acknowledge releases the second record of each range, rejects the last and accepts the others. It
// returns the number of records.
func (b *broker) acknowledge(
	fetch *kmsg.ShareFetchRequest, topic kmsg.ShareFetchResponseTopic,
) (n int) {
	const (
		accept  = 1
		release = 2
		reject  = 3
	)
	at := kmsg.NewShareAcknowledgeRequestTopic()
	at.TopicID = topic.TopicID
	for _, p := range topic.Partitions {
		for _, acquired := range p.AcquiredRecords {
			part := kmsg.NewShareAcknowledgeRequestTopicPartition()
			part.Partition = p.Partition
			for o := acquired.FirstOffset; o <= acquired.LastOffset; o++ {
				kind := int8(accept)
				switch o {
				case acquired.FirstOffset + 1:
					kind = release
				case acquired.LastOffset:
					kind = reject
				}
				part.AcknowledgementBatches = append(part.AcknowledgementBatches,
					kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
						FirstOffset: o, LastOffset: o, AcknowledgeTypes: []int8{kind},
					})
				n++
			}
			at.Partitions = append(at.Partitions, part)
		}
	}
	if n == 0 {
		return 0
	}
	req := kmsg.NewPtrShareAcknowledgeRequest()
	req.GroupID = fetch.GroupID
	req.MemberID = fetch.MemberID
	req.ShareSessionEpoch = fetch.ShareSessionEpoch
	req.Topics = append(req.Topics, at)
	mustSucceed(fmt.Sprintf("acknowledge %d records", n),
		request[*kmsg.ShareAcknowledgeResponse](b, 1, req).ErrorCode)
	return n
}

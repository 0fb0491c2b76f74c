package access

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol"
)

// produce requires WRITE on each topic, and on the transactional ID if any batch is transactional.
func produce(c check, req *kmsg.ProduceRequest) network.Pending {
	id := req.TransactionID
	if hasTransactionalBatch(req) &&
		(id == nil || c.require(opWrite, transactionalID(*id)) != nil) {
		if req.Acks == 0 {
			return network.Disconnect()
		}
		return c.reject(&kmsg.ProduceResponse{
			Topics: produceResults(refuseAll(req.Topics, txnDenied)),
		})
	}
	removed := split(&req.Topics, func(t kmsg.ProduceRequestTopic) *refusal {
		if len(t.Partitions) == 0 {
			return nil
		}
		return c.requireTopic(opWrite, req.Version >= 13, t.Topic, t.TopicID)
	})
	switch {
	case removed == nil:
		return c.pass()
	case req.Acks == 0:
		c.pass() // appends the allowed batches and does not wait
		return network.Disconnect()
	}
	return amend(c, func(resp *kmsg.ProduceResponse) {
		resp.Topics = append(resp.Topics, produceResults(removed)...)
	})
}

func hasTransactionalBatch(req *kmsg.ProduceRequest) bool {
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if batch, _, err := protocol.SplitBatch(p.Records); err == nil {
				if header := batch.Header(); header.Transactional() {
					return true
				}
			}
		}
	}
	return false
}

func produceResults(removed []refused[kmsg.ProduceRequestTopic]) []kmsg.ProduceResponseTopic {
	type result = kmsg.ProduceResponseTopic
	type partition = kmsg.ProduceResponseTopicPartition
	topics := results(removed, func(t kmsg.ProduceRequestTopic, why *refusal) result {
		fail := func(p kmsg.ProduceRequestTopicPartition) partition {
			out := kmsg.NewProduceResponseTopicPartition()
			out.Partition = p.Partition
			out.ErrorCode = why.code
			out.BaseOffset = -1
			return out
		}
		return result{Topic: t.Topic, TopicID: t.TopicID, Partitions: each(t.Partitions, fail)}
	})
	return mergeTopics(topics, func(t *result) (topicKey, *[]partition) {
		return topicKey{t.Topic, t.TopicID}, &t.Partitions
	}, func(p partition) int32 { return p.Partition })
}

// fetch leaves the partitions to [Guard.Fetch], because the request omits those of its session. A
// client that may read none of them gets no session, which could evict that of another.
func fetch(c check, req *kmsg.FetchRequest) network.Pending {
	if req.SessionEpoch == 0 && !c.mayFetchAny(req) {
		req.SessionEpoch = -1
	}
	if !fromFollower(req) {
		c.isolate(replicaID(req))
	}
	return c.pass()
}

func (c check) mayFetchAny(req *kmsg.FetchRequest) bool {
	if fromFollower(req) {
		return c.allows(opClusterAction, Cluster)
	}
	return slices.ContainsFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool {
		if known := c.im.TopicByID(t.TopicID); known != nil {
			t.Topic = known.Name
		}
		return c.allows(opRead, topic(t.Topic))
	})
}

func fromFollower(req *kmsg.FetchRequest) bool { return *replicaID(req) >= 0 }

func replicaID(req *kmsg.FetchRequest) *int32 {
	if req.Version >= 15 {
		return &req.ReplicaState.ID
	}
	return &req.ReplicaID
}

// isolate treats a client without CLUSTER_ACTION as a consumer, whatever replica ID it sends. Other
// replica IDs can read beyond the high watermark.
func (c check) isolate(replicaID *int32) {
	const consumer = -1
	if *replicaID != consumer && !c.allows(opClusterAction, Cluster) {
		*replicaID = consumer
	}
}

// A Fetch authorizes the partitions of one Fetch request. A consumer needs READ on each topic, and
// a follower CLUSTER_ACTION on the cluster. Only one goroutine at a time may use it.
type Fetch struct {
	c        check // zero if everything is allowed
	follower bool
	byID     bool

	// The last decision, which usually applies to the next partition too.
	topic  string
	denied bool
}

// Fetch begins the authorization of req.
func (g *Guard) Fetch(r *network.Request, req *kmsg.FetchRequest) Fetch {
	if g.trusts(r) {
		return Fetch{}
	}
	f := Fetch{c: g.check(r, nil), follower: fromFollower(req), byID: req.Version >= 13}
	f.denied = f.follower && f.c.require(opClusterAction, Cluster) != nil
	return f
}

// Denies reports whether the client may not read a topic. The name of an unknown ID is "".
func (f *Fetch) Denies(name string) bool { return f.c.g != nil && f.denies(name) }

func (f *Fetch) denies(name string) bool {
	switch {
	case f.follower:
	case name == "" && f.byID:
		return false
	case name == "" || name != f.topic:
		f.topic = name
		f.denied = f.c.require(opRead, topic(name)) != nil
	}
	return f.denied
}

// listOffsets requires DESCRIBE on each topic.
func listOffsets(c check, req *kmsg.ListOffsetsRequest) network.Pending {
	c.isolate(&req.ReplicaID)
	removed := split(&req.Topics, func(t kmsg.ListOffsetsRequestTopic) *refusal {
		return c.require(opDescribe, topic(t.Topic))
	})
	return amend(c, func(resp *kmsg.ListOffsetsResponse) {
		for _, r := range removed {
			t := kmsg.ListOffsetsResponseTopic{Topic: r.entry.Topic}
			for _, p := range r.entry.Partitions {
				out := kmsg.NewListOffsetsResponseTopicPartition()
				out.Partition = p.Partition
				out.ErrorCode = r.why.code
				t.Partitions = append(t.Partitions, out)
			}
			resp.Topics = append(resp.Topics, t)
		}
	})
}

// offsetForLeaderEpoch requires CLUSTER_ACTION on the cluster, or DESCRIBE on each topic.
func offsetForLeaderEpoch(c check, req *kmsg.OffsetForLeaderEpochRequest) network.Pending {
	if c.holds(opClusterAction, Cluster) {
		return c.pass()
	}
	removed := split(&req.Topics, func(t kmsg.OffsetForLeaderEpochRequestTopic) *refusal {
		return c.require(opDescribe, topic(t.Topic))
	})
	return amend(c, func(resp *kmsg.OffsetForLeaderEpochResponse) {
		for _, r := range removed {
			t := kmsg.OffsetForLeaderEpochResponseTopic{Topic: r.entry.Topic}
			for _, p := range r.entry.Partitions {
				out := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
				out.Partition = p.Partition
				out.ErrorCode = r.why.code
				t.Partitions = append(t.Partitions, out)
			}
			resp.Topics = append(resp.Topics, t)
		}
	})
}

// deleteRecords requires DELETE on each topic.
func deleteRecords(c check, req *kmsg.DeleteRecordsRequest) network.Pending {
	type result = kmsg.DeleteRecordsResponseTopic
	type partition = kmsg.DeleteRecordsResponseTopicPartition
	removed := split(&req.Topics, func(t kmsg.DeleteRecordsRequestTopic) *refusal {
		return c.require(opDelete, topic(t.Topic))
	})
	denied := results(removed, func(t kmsg.DeleteRecordsRequestTopic, why *refusal) result {
		fail := func(p kmsg.DeleteRecordsRequestTopicPartition) partition {
			return partition{Partition: p.Partition, LowWatermark: -1, ErrorCode: why.code}
		}
		return result{Topic: t.Topic, Partitions: each(t.Partitions, fail)}
	})
	denied = mergeTopics(denied,
		func(t *result) (topicKey, *[]partition) { return topicKey{name: t.Topic}, &t.Partitions },
		func(p partition) int32 { return p.Partition })
	return amend(c, func(resp *kmsg.DeleteRecordsResponse) {
		resp.Topics = append(resp.Topics, denied...)
	})
}

// describeProducers requires READ on each topic.
func describeProducers(c check, req *kmsg.DescribeProducersRequest) network.Pending {
	type partition = kmsg.DescribeProducersResponseTopicPartition
	removed := split(&req.Topics, func(t kmsg.DescribeProducersRequestTopic) *refusal {
		if protocol.CheckTopicName(t.Topic) != nil {
			return nil // no such topic can exist
		}
		return c.require(opRead, topic(t.Topic))
	})
	return amend(c, func(resp *kmsg.DescribeProducersResponse) {
		for _, r := range removed {
			fail := func(p int32) partition {
				return partition{Partition: p, ErrorCode: r.why.code, ErrorMessage: r.why.message}
			}
			resp.Topics = append(resp.Topics, kmsg.DescribeProducersResponseTopic{
				Topic: r.entry.Topic, Partitions: each(r.entry.Partitions, fail),
			})
		}
	})
}

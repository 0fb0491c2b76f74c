package access

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// offsetCommit requires READ on the group and on each topic.
func offsetCommit(c check, req *kmsg.OffsetCommitRequest) network.Pending {
	type result = kmsg.OffsetCommitResponseTopic
	type partition = kmsg.OffsetCommitResponseTopicPartition
	deny := func(t kmsg.OffsetCommitRequestTopic, why *refusal) result {
		fail := func(p kmsg.OffsetCommitRequestTopicPartition) partition {
			return partition{Partition: p.Partition, ErrorCode: why.code}
		}
		return result{Topic: t.Topic, TopicID: t.TopicID, Partitions: each(t.Partitions, fail)}
	}
	if why := c.require(opRead, group(req.Group)); why != nil {
		topics := results(refuseAll(req.Topics, why), deny)
		return c.reject(&kmsg.OffsetCommitResponse{Topics: topics})
	}
	removed := split(&req.Topics, func(t kmsg.OffsetCommitRequestTopic) *refusal {
		return c.requireTopic(opRead, req.Version >= 10, t.Topic, t.TopicID)
	})
	if removed == nil {
		return c.pass()
	}
	denied := mergeTopics(results(removed, deny), func(t *result) (topicKey, *[]partition) {
		return topicKey{t.Topic, t.TopicID}, &t.Partitions
	}, nil)
	return amend(c, func(resp *kmsg.OffsetCommitResponse) {
		resp.Topics = append(denied, resp.Topics...)
	})
}

// txnOffsetCommit requires WRITE on the transactional ID, and READ on the group and on each topic.
func txnOffsetCommit(c check, req *kmsg.TxnOffsetCommitRequest) network.Pending {
	type result = kmsg.TxnOffsetCommitResponseTopic
	type partition = kmsg.TxnOffsetCommitResponseTopicPartition
	deny := func(t kmsg.TxnOffsetCommitRequestTopic, why *refusal) result {
		fail := func(p kmsg.TxnOffsetCommitRequestTopicPartition) partition {
			return partition{Partition: p.Partition, ErrorCode: why.code}
		}
		return result{Topic: t.Topic, TopicID: t.TopicID, Partitions: each(t.Partitions, fail)}
	}
	if why := c.requireTxnOffsets(req.TransactionalID, req.Group); why != nil {
		topics := results(refuseAll(req.Topics, why), deny)
		return c.reject(&kmsg.TxnOffsetCommitResponse{Topics: topics})
	}
	removed := split(&req.Topics, func(t kmsg.TxnOffsetCommitRequestTopic) *refusal {
		return c.requireTopic(opRead, req.Version >= 6, t.Topic, t.TopicID)
	})
	if removed == nil {
		return c.pass()
	}
	denied := mergeTopics(results(removed, deny), func(t *result) (topicKey, *[]partition) {
		return topicKey{t.Topic, t.TopicID}, &t.Partitions
	}, nil)
	return amend(c, func(resp *kmsg.TxnOffsetCommitResponse) {
		resp.Topics = append(denied, resp.Topics...)
	})
}

// offsetDelete requires DELETE on the group and READ on each topic.
func offsetDelete(c check, req *kmsg.OffsetDeleteRequest) network.Pending {
	type result = kmsg.OffsetDeleteResponseTopic
	type partition = kmsg.OffsetDeleteResponseTopicPartition
	if why := c.require(opDelete, group(req.Group)); why != nil {
		return c.reject(&kmsg.OffsetDeleteResponse{ErrorCode: why.code})
	}
	removed := split(&req.Topics, func(t kmsg.OffsetDeleteRequestTopic) *refusal {
		return c.require(opRead, topic(t.Topic))
	})
	denied := results(removed, func(t kmsg.OffsetDeleteRequestTopic, why *refusal) result {
		fail := func(p kmsg.OffsetDeleteRequestTopicPartition) partition {
			return partition{Partition: p.Partition, ErrorCode: why.code}
		}
		return result{Topic: t.Topic, Partitions: each(t.Partitions, fail)}
	})
	denied = mergeTopics(denied, func(t *result) (topicKey, *[]partition) {
		return topicKey{name: t.Topic}, &t.Partitions
	}, nil)
	return amend(c, func(resp *kmsg.OffsetDeleteResponse) {
		if resp.ErrorCode == 0 {
			resp.Topics = append(denied, resp.Topics...)
		}
	})
}

// offsetFetch requires DESCRIBE on each group and topic. A request for all topics omits the others.
func offsetFetch(c check, req *kmsg.OffsetFetchRequest) network.Pending {
	type entry = kmsg.OffsetFetchRequestGroupTopic
	type result = kmsg.OffsetFetchResponseGroupTopic
	if req.Version < 8 {
		return offsetFetchOneGroup(c, req)
	}
	groups := split(&req.Groups, func(g kmsg.OffsetFetchRequestGroup) *refusal {
		return c.require(opDescribe, group(g.Group))
	})
	topics := make([][]refused[entry], len(req.Groups))
	for i := range req.Groups {
		topics[i] = split(&req.Groups[i].Topics, func(t entry) *refusal {
			return c.requireTopic(opDescribe, req.Version >= 10, t.Topic, t.TopicID)
		})
	}
	visible := func(t result) bool { return c.allows(opDescribe, topic(t.Topic)) }
	deny := func(t entry, why *refusal) result {
		fail := func(p int32) kmsg.OffsetFetchResponseGroupTopicPartition {
			return kmsg.OffsetFetchResponseGroupTopicPartition(noOffset(p, why))
		}
		return result{Topic: t.Topic, TopicID: t.TopicID, Partitions: each(t.Partitions, fail)}
	}
	return amend(c, func(resp *kmsg.OffsetFetchResponse) {
		for i := range resp.Groups { // in request order
			g := &resp.Groups[i]
			if req.Groups[i].Topics == nil {
				g.Topics = filter(g.Topics, visible)
			} else if g.ErrorCode == 0 {
				g.Topics = append(g.Topics, results(topics[i], deny)...)
			}
		}
		for _, r := range groups {
			resp.Groups = append(resp.Groups,
				kmsg.OffsetFetchResponseGroup{Group: r.entry.Group, ErrorCode: r.why.code})
		}
	})
}

func offsetFetchOneGroup(c check, req *kmsg.OffsetFetchRequest) network.Pending {
	type result = kmsg.OffsetFetchResponseTopic
	deny := func(t kmsg.OffsetFetchRequestTopic, why *refusal) result {
		fail := func(p int32) kmsg.OffsetFetchResponseTopicPartition { return noOffset(p, why) }
		return result{Topic: t.Topic, Partitions: each(t.Partitions, fail)}
	}
	if why := c.require(opDescribe, group(req.Group)); why != nil {
		resp := &kmsg.OffsetFetchResponse{ErrorCode: why.code}
		if req.Version < 2 {
			resp.Topics = results(refuseAll(req.Topics, why), deny)
		}
		return c.reject(resp)
	}
	removed := split(&req.Topics, func(t kmsg.OffsetFetchRequestTopic) *refusal {
		return c.require(opDescribe, topic(t.Topic))
	})
	visible := func(t result) bool { return c.allows(opDescribe, topic(t.Topic)) }
	return amend(c, func(resp *kmsg.OffsetFetchResponse) {
		if resp.ErrorCode == 0 {
			resp.Topics = append(filter(resp.Topics, visible), results(removed, deny)...)
		}
	})
}

func noOffset(partition int32, why *refusal) kmsg.OffsetFetchResponseTopicPartition {
	return kmsg.OffsetFetchResponseTopicPartition{
		Partition: partition, Offset: -1, LeaderEpoch: -1, Metadata: new(""), ErrorCode: why.code,
	}
}

package access

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/security"
)

// initProducerID requires WRITE on the transactional ID, and TWO_PHASE_COMMIT to be exempt from
// the limit of timeouts (KIP-939). Without an ID, it requires IDEMPOTENT_WRITE on the cluster or
// WRITE on any topic (KIP-679).
func initProducerID(c check, req *kmsg.InitProducerIDRequest) network.Pending {
	var why *refusal
	switch {
	case req.TransactionalID != nil:
		id := transactionalID(*req.TransactionalID)
		why = c.require(opWrite, id)
		if why == nil && c.g.twoPhase &&
			req.TransactionTimeoutMillis == protocol.NoTransactionTimeout {
			why = c.require(security.TwoPhaseCommit, id)
		}
	case c.allows(opIdempotentWrite, Cluster),
		!c.g.authorizer.AuthorizeAny(c.im.ACLs(), c.subject(), opWrite, kmsg.ACLResourceTypeTopic):
		why = c.require(opIdempotentWrite, Cluster)
	}
	if why == nil {
		return c.pass()
	}
	return c.reject(&kmsg.InitProducerIDResponse{
		ErrorCode: why.code, ProducerID: -1, ProducerEpoch: -1,
	})
}

// addPartitionsToTxn requires WRITE on the transactional ID and on all topics. The versions for
// brokers require CLUSTER_ACTION on the cluster instead.
func addPartitionsToTxn(c check, req *kmsg.AddPartitionsToTxnRequest) network.Pending {
	type entry = kmsg.AddPartitionsToTxnRequestTopic
	type result = kmsg.AddPartitionsToTxnResponseTopic
	type partition = kmsg.AddPartitionsToTxnResponseTopicPartition
	if req.Version >= 4 {
		if why := c.require(opClusterAction, Cluster); why != nil {
			return c.reject(&kmsg.AddPartitionsToTxnResponse{ErrorCode: why.code})
		}
		return c.pass()
	}
	deny := func(t entry, why *refusal) result {
		return result{Topic: t.Topic, Partitions: each(t.Partitions, func(p int32) partition {
			if why == nil {
				return partition{Partition: p, ErrorCode: notAdded(c.im, t.Topic, p)}
			}
			return partition{Partition: p, ErrorCode: why.code}
		})}
	}
	if why := c.require(opWrite, transactionalID(req.TransactionalID)); why != nil {
		topics := results(refuseAll(req.Topics, why), deny)
		return c.reject(&kmsg.AddPartitionsToTxnResponse{Topics: topics})
	}
	removed := split(&req.Topics, func(t entry) *refusal {
		if len(t.Partitions) == 0 {
			return nil
		}
		return c.require(opWrite, topic(t.Topic))
	})
	if removed == nil {
		return c.pass()
	}
	topics := mergeTopics(results(append(removed, refuseAll(req.Topics, nil)...), deny),
		func(t *result) (topicKey, *[]partition) { return topicKey{name: t.Topic}, &t.Partitions },
		func(p partition) int32 { return p.Partition })
	return c.reject(&kmsg.AddPartitionsToTxnResponse{Topics: topics})
}

// notAdded returns the code for an allowed partition that was sent together with a denied one.
func notAdded(im *cluster.Image, name string, partition int32) int16 {
	switch t := im.Topic(name); {
	case cluster.IsInternal(name):
		return topicDenied.code
	case t == nil || partition < 0 || int(partition) >= len(t.Partitions):
		return unknownTopic.code
	}
	return kerr.OperationNotAttempted.Code
}

// addOffsetsToTxn requires WRITE on the transactional ID and READ on the group.
func addOffsetsToTxn(c check, req *kmsg.AddOffsetsToTxnRequest) network.Pending {
	if why := c.requireTxnOffsets(req.TransactionalID, req.Group); why != nil {
		return c.reject(&kmsg.AddOffsetsToTxnResponse{ErrorCode: why.code})
	}
	return c.pass()
}

func (c check) requireTxnOffsets(id, groupID string) *refusal {
	if why := c.require(opWrite, transactionalID(id)); why != nil {
		return why
	}
	return c.require(opRead, group(groupID))
}

// endTxn requires WRITE on the transactional ID.
func endTxn(c check, req *kmsg.EndTxnRequest) network.Pending {
	if why := c.require(opWrite, transactionalID(req.TransactionalID)); why != nil {
		resp := kmsg.NewPtrEndTxnResponse()
		resp.ErrorCode = why.code
		return c.reject(resp)
	}
	return c.pass()
}

// writeTxnMarkers requires ALTER or CLUSTER_ACTION on the cluster.
func writeTxnMarkers(c check, req *kmsg.WriteTxnMarkersRequest) network.Pending {
	type result = kmsg.WriteTxnMarkersResponseMarkerTopic
	type partition = kmsg.WriteTxnMarkersResponseMarkerTopicPartition
	if c.holds(opAlter, Cluster) || c.require(opClusterAction, Cluster) == nil {
		return c.pass()
	}
	deny := func(t kmsg.WriteTxnMarkersRequestMarkerTopic) result {
		return result{Topic: t.Topic, Partitions: each(t.Partitions, func(p int32) partition {
			return partition{Partition: p, ErrorCode: clusterDenied.code}
		})}
	}
	resp := new(kmsg.WriteTxnMarkersResponse)
	for _, m := range req.Markers {
		resp.Markers = append(resp.Markers, kmsg.WriteTxnMarkersResponseMarker{
			ProducerID: m.ProducerID, Topics: each(m.Topics, deny),
		})
	}
	return c.reject(resp)
}

// describeTransactions requires DESCRIBE on each transactional ID, and omits the topics without
// DESCRIBE.
func describeTransactions(c check, req *kmsg.DescribeTransactionsRequest) network.Pending {
	type state = kmsg.DescribeTransactionsResponseTransactionState
	removed := split(&req.TransactionalIDs, func(id string) *refusal {
		return c.require(opDescribe, transactionalID(id))
	})
	visible := func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
		return c.allows(opDescribe, topic(t.Topic))
	}
	return amend(c, func(resp *kmsg.DescribeTransactionsResponse) {
		for i, s := range resp.TransactionStates {
			resp.TransactionStates[i].Topics = filter(s.Topics, visible)
		}
		for _, r := range removed {
			resp.TransactionStates = append(resp.TransactionStates,
				state{TransactionalID: r.entry, ErrorCode: r.why.code})
		}
	})
}

// listTransactions omits the transactional IDs without DESCRIBE.
func listTransactions(c check) network.Pending {
	visible := func(s kmsg.ListTransactionsResponseTransactionState) bool {
		return c.allows(opDescribe, transactionalID(s.TransactionalID))
	}
	return amend(c, func(resp *kmsg.ListTransactionsResponse) {
		resp.TransactionStates = filter(resp.TransactionStates, visible)
	})
}

package txnapi

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// AddPartitionsToTxn (24), versions 0 to 5.
//
// Behavior
//   - Records the partitions that a transaction will write to. The first request begins the
//     transaction, even if it lists no partition.
//   - If one partition is internal (TOPIC_AUTHORIZATION_FAILED) or unknown
//     (UNKNOWN_TOPIC_OR_PARTITION), none is added and the others get OPERATION_NOT_ATTEMPTED.
//   - A coordinator error applies to all partitions of the transaction.
//
// Version notes: clients send up to v3, with one transaction. v2 adds PRODUCER_FENCED (previously
// INVALID_PRODUCER_EPOCH), and v3 is flexible. From v4, brokers add or verify the partitions of
// multiple transactions (KIP-890). Their adds imply transaction version 2, and a failed
// verification is TRANSACTION_ABORTABLE.
//
// Where we differ
//   - A client's add waits a second for a completing transaction. Kafka returns
//     CONCURRENT_TRANSACTIONS.
//   - Another node's request has topic IDs. A topic with a different ID is unknown. It may also
//     accept a provisional add.

func (h *Handler) AddPartitionsToTxn(
	r *network.Request, req *kmsg.AddPartitionsToTxnRequest,
) network.Pending {
	if req.Version < 4 {
		return h.addPartitionsOfClient(r, req)
	}
	return h.addPartitionsOfBroker(r, req)
}

type (
	txnTopicResult     = kmsg.AddPartitionsToTxnResponseTransactionTopic
	txnPartitionResult = kmsg.AddPartitionsToTxnResponseTransactionTopicPartition
)

// txnTopics lists the topics of one transaction in a request.
type txnTopics []kmsg.AddPartitionsToTxnRequestTransactionTopic

// set converts ts to the coordinator's representation.
func (ts txnTopics) set() txncoordinator.Partitions {
	return txncoordinator.PartitionsOf(func(yield func(topic string, partition int32)) {
		for _, t := range ts {
			for _, p := range t.Partitions {
				yield(t.Topic, p)
			}
		}
	})
}

// results returns one result per entry of ts.
func (ts txnTopics) results(code func(topic string, partition int32) int16) []txnTopicResult {
	results := make([]txnTopicResult, len(ts))
	for i, t := range ts {
		results[i].Topic = t.Topic
		results[i].Partitions = make([]txnPartitionResult, len(t.Partitions))
		for j, p := range t.Partitions {
			results[i].Partitions[j] = txnPartitionResult{Partition: p, ErrorCode: code(t.Topic, p)}
		}
	}
	return results
}

// txnTopicIn returns the topic that an entry means, or nil if im lacks it.
func txnTopicIn(
	im *cluster.Image, entry *kmsg.AddPartitionsToTxnRequestTransactionTopic,
) *cluster.Topic {
	t := im.Topic(entry.Topic)
	if id, ok := protocol.TopicIDOf(&entry.UnknownTags); ok && t != nil && t.ID != id {
		return nil
	}
	return t
}

// rejections returns the results for a transaction with an invalid partition, or nil if all
// partitions are valid.
func (ts txnTopics) rejections(im *cluster.Image, client bool) []txnTopicResult {
	codes := make(map[handler.PartitionKey]int16)
	for i := range ts {
		name := ts[i].Topic
		t := txnTopicIn(im, &ts[i])
		for _, p := range ts[i].Partitions {
			if client && cluster.IsInternal(name) {
				codes[handler.KeyOf(name, p)] = kerr.TopicAuthorizationFailed.Code
			} else if !handler.HasPartition(t, p) {
				codes[handler.KeyOf(name, p)] = kerr.UnknownTopicOrPartition.Code
			}
		}
	}
	if len(codes) == 0 {
		return nil
	}
	return ts.distinctResults(func(topic string, partition int32) int16 {
		return cmp.Or(codes[handler.KeyOf(topic, partition)], kerr.OperationNotAttempted.Code)
	})
}

// distinctResults is like results, but omits duplicates and topics without partitions.
func (ts txnTopics) distinctResults(
	code func(topic string, partition int32) int16,
) []txnTopicResult {
	var results []txnTopicResult
	var positions handler.TopicIndex
	seen := make(map[handler.PartitionKey]bool)
	for _, t := range ts {
		for _, p := range t.Partitions {
			if seen[handler.KeyOf(t.Topic, p)] {
				continue
			}
			seen[handler.KeyOf(t.Topic, p)] = true
			at, found := positions.Position(t.Topic, [16]byte{}, len(results))
			if !found {
				results = append(results, txnTopicResult{Topic: t.Topic})
			}
			results[at].Partitions = append(results[at].Partitions,
				txnPartitionResult{Partition: p, ErrorCode: code(t.Topic, p)})
		}
	}
	return results
}

func (h *Handler) addPartitionsOfClient(
	r *network.Request, req *kmsg.AddPartitionsToTxnRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	topics := make(txnTopics, len(req.Topics))
	for i, t := range req.Topics {
		topics[i].Topic = t.Topic
		topics[i].Partitions = t.Partitions
	}
	finish := func(results []txnTopicResult) kmsg.Response {
		for _, t := range results {
			result := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				result.Partitions = append(result.Partitions,
					kmsg.AddPartitionsToTxnResponseTopicPartition(p))
			}
			resp.Topics = append(resp.Topics, result)
		}
		return resp
	}
	known := func(im *cluster.Image) bool { return topics.rejections(im, false) == nil }
	if results := topics.rejections(h.ImageWith(r, known), true); results != nil {
		return network.Respond(finish(results))
	}
	call := h.submitAdd(txncoordinator.AddPartitions{
		TransactionalID: req.TransactionalID,
		Producer:        txncoordinator.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		Partitions:      topics.set(),
		Wait:            completionWait,
		MetadataIndex:   h.Image().Index, // A verification precedes the first record.
	})
	return call.Respond(func(_ txncoordinator.Partitions, err error) kmsg.Response {
		code := fencedCode(h.CodeOf(err), req.Version, 2)
		return finish(topics.results(func(string, int32) int16 { return code }))
	})
}

func (h *Handler) submitAdd(
	op txncoordinator.AddPartitions,
) handler.Call[txncoordinator.Partitions] {
	return submitTxn(h.Node, h.txnShard, op.TransactionalID, txncoordinator.SubmitAddPartitions, op)
}

func (h *Handler) addPartitionsOfBroker(
	r *network.Request, req *kmsg.AddPartitionsToTxnRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	im := h.ImageWith(r, func(im *cluster.Image) bool {
		unknown := func(t kmsg.AddPartitionsToTxnRequestTransaction) bool {
			return txnTopics(t.Topics).rejections(im, false) != nil
		}
		return !slices.ContainsFunc(req.Transactions, unknown)
	})
	calls := make([]handler.Call[txncoordinator.Partitions], len(req.Transactions))
	resp.Transactions = make([]kmsg.AddPartitionsToTxnResponseTransaction, len(req.Transactions))
	for i, t := range req.Transactions {
		result := &resp.Transactions[i]
		id := t.TransactionalID
		topics := txnTopics(t.Topics)
		result.TransactionalID = id
		result.Topics = topics.rejections(im, false)
		if result.Topics != nil {
			continue
		}
		producer := txncoordinator.Producer{ID: t.ProducerID, Epoch: t.ProducerEpoch}
		if t.VerifyOnly {
			op := txncoordinator.Verify{
				TransactionalID: id, Producer: producer, Partitions: topics.set(),
			}
			calls[i] = submitTxn(h.Node, h.txnShard, id, txncoordinator.SubmitVerify, op)
		} else {
			// The sender retries. A wait here would hold one of its few connections.
			calls[i] = h.submitAdd(txncoordinator.AddPartitions{
				TransactionalID: id, Producer: producer, Partitions: topics.set(),
				ClientVersion: controlmarkers.TransactionV2,
				Provisional:   protocol.AcceptsProvisional(&t),
				MetadataIndex: im.Index,
			})
		}
	}
	return handler.RespondAfterAll(calls, func(ctx context.Context) kmsg.Response {
		for i, call := range calls {
			if result := &resp.Transactions[i]; result.Topics == nil {
				absent, err := call.Await(ctx)
				if p, ok := err.(txncoordinator.Provisional); ok {
					protocol.PutProvisional(result, p.CoordinatorEpoch)
					err = nil
				}
				result.Topics = txnResults(&req.Transactions[i], absent, h.CodeOf(err))
			}
		}
		return resp
	})
}

// txnResults converts the coordinator's reply for one transaction. As in Kafka, only a verification
// removes duplicate partitions.
func txnResults(
	t *kmsg.AddPartitionsToTxnRequestTransaction, absent txncoordinator.Partitions, code int16,
) []txnTopicResult {
	codeOf := func(topic string, partition int32) int16 {
		if absent.Has(topic, partition) {
			return kerr.TransactionAbortable.Code
		}
		return code
	}
	if t.VerifyOnly {
		return txnTopics(t.Topics).distinctResults(codeOf)
	}
	return txnTopics(t.Topics).results(codeOf)
}

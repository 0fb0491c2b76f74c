package server

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/controlmarkers"
	"oncelog/coordinator"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// A txnOp is the coordinator operation that precedes a transactional append (KIP-890).
type txnOp int8

const (
	// txnVerify checks that the partitions are in the transaction. It serves Produce up to v10 and
	// TxnOffsetCommit up to v3, which predate TRANSACTION_ABORTABLE.
	txnVerify txnOp = iota
	// txnVerifyAbortable is the same for Produce v11 and TxnOffsetCommit v4.
	txnVerifyAbortable
	// txnAdd adds the partitions to the transaction. It serves all later versions.
	txnAdd
)

// A txnCheck is a request to verify or add the partitions of one transactional append.
type txnCheck struct {
	transactionalID string
	producerID      int64
	producerEpoch   int16
	partitions      []topicPartition
	op              txnOp
	// longWait makes an add wait up to add.partitions.to.txn.retry.backoff.max.ms, instead of
	// completionWait, for the previous transaction to complete. Produce sets it.
	longWait bool
}

// A txnVerifier ensures that a partition is in a transaction before the first append to it.
type txnVerifier struct {
	*handler.Node
	txns  *txnHost
	peers *peers
}

// required reports whether appends must call the coordinator. Only verification can be disabled.
func (v *txnVerifier) required(op txnOp) bool {
	return op == txnAdd || v.Config().Bool("transaction.partition.verification.enable")
}

// checkTxn calls the local or remote transaction coordinator. It returns one error per partition,
// which is nil if the append may proceed.
//
// A fenced producer yields INVALID_PRODUCER_EPOCH, a partition outside the transaction
// INVALID_TXN_STATE or TRANSACTION_ABORTABLE, and a lost connection NETWORK_EXCEPTION.
func (v *txnVerifier) checkTxn(ctx context.Context, c txnCheck) []error {
	result := make([]error, len(c.partitions))
	set := txncoordinator.PartitionsOf(func(yield func(topic string, partition int32)) {
		for _, p := range c.partitions {
			yield(p.topic, p.index)
		}
	})
	absent, err := v.callCoordinator(ctx, c, set)
	for i, p := range c.partitions {
		switch {
		case err != nil:
			result[i] = err
		case absent.Has(p.topic, p.index):
			result[i] = notInTxn(c.op)
		}
	}
	return result
}

// notInTxn returns the error for a partition that is not in the transaction.
func notInTxn(op txnOp) error {
	if op == txnVerify {
		return kerr.InvalidTxnState
	}
	return kerr.TransactionAbortable
}

// callCoordinator returns the partitions that are not in the transaction.
func (v *txnVerifier) callCoordinator(
	ctx context.Context, c txnCheck, set txncoordinator.Partitions,
) (absent txncoordinator.Partitions, err error) {
	if c.transactionalID == "" {
		return nil, kerr.InvalidRequest
	}
	t := v.Image().Topic(transactionsTopic)
	if t == nil {
		return nil, kerr.CoordinatorNotAvailable
	}
	index := protocol.CoordinatorPartition(c.transactionalID, int32(len(t.Partitions)))
	switch leader := t.Partitions[index].Leader; leader {
	case v.NodeID:
		absent, err = v.callLocal(ctx, c, index, set)
	case -1:
		return nil, kerr.CoordinatorNotAvailable
	default:
		ctx, stop := coordinator.While(ctx, v.Metadata.Load().Changed, func() bool {
			now, _ := v.LeaderOf(transactionsTopic, index)
			return now == leader
		})
		defer stop()
		absent, err = v.callRemote(ctx, c, leader, set)
	}
	if handler.ErrorCode(err) == kerr.ProducerFenced.Code {
		err = kerr.InvalidProducerEpoch // a partition never returns PRODUCER_FENCED
	}
	return absent, err
}

func (v *txnVerifier) callLocal(
	ctx context.Context, c txnCheck, index int32, set txncoordinator.Partitions,
) (txncoordinator.Partitions, error) {
	producer := txncoordinator.Producer{ID: c.producerID, Epoch: c.producerEpoch}
	if c.op != txnAdd {
		return submitTxn(v.Node, v.txns.Get, index, txncoordinator.SubmitVerify,
			txncoordinator.Verify{
				TransactionalID: c.transactionalID, Producer: producer, Partitions: set,
			}).Await(ctx)
	}
	return submitTxn(v.Node, v.txns.Get, index, txncoordinator.SubmitAddPartitions,
		txncoordinator.AddPartitions{
			TransactionalID: c.transactionalID, Producer: producer, Partitions: set,
			ClientVersion: controlmarkers.TransactionV2, Wait: v.txnAddWait(c),
		}).Await(ctx)
}

// txnAddWait returns how long an add may wait for the previous transaction to complete.
func (v *txnVerifier) txnAddWait(c txnCheck) time.Duration {
	if !c.longWait {
		return completionWait
	}
	return min(v.Duration("add.partitions.to.txn.retry.backoff.max.ms"), v.RequestTimeout())
}

// callRemote calls a coordinator on another broker. That broker waits only completionWait for the
// previous transaction, so a longer wait needs retries.
func (v *txnVerifier) callRemote(
	ctx context.Context, c txnCheck, broker int32, set txncoordinator.Partitions,
) (txncoordinator.Partitions, error) {
	ctx, cancel := context.WithTimeout(ctx, min(v.RequestTimeout(), replicationWait))
	defer cancel()
	backoff := v.Duration("add.partitions.to.txn.retry.backoff.ms")
	deadline := time.Now().Add(v.txnAddWait(c))
	for {
		absent, err := v.callRemoteOnce(ctx, c, broker, set)
		if handler.ErrorCode(err) != kerr.ConcurrentTransactions.Code || c.op != txnAdd ||
			!c.longWait || !time.Now().Add(backoff).Before(deadline) {
			return absent, err
		}
		select {
		case <-time.After(backoff):
		case <-ctx.Done():
			return nil, kerr.NetworkException
		}
	}
}

func (v *txnVerifier) callRemoteOnce(
	ctx context.Context, c txnCheck, broker int32, set txncoordinator.Partitions,
) (txncoordinator.Partitions, error) {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.SetVersion(5)
	t := kmsg.NewAddPartitionsToTxnRequestTransaction()
	t.TransactionalID = c.transactionalID
	t.ProducerID = c.producerID
	t.ProducerEpoch = c.producerEpoch
	t.VerifyOnly = c.op != txnAdd
	for _, topic := range set {
		entry := kmsg.AddPartitionsToTxnRequestTransactionTopic{
			Topic: topic.Name, Partitions: topic.Partitions,
		}
		protocol.PutTopicID(&entry.UnknownTags, v.TopicID(topic.Name))
		t.Topics = append(t.Topics, entry)
	}
	req.Transactions = append(req.Transactions, t)
	got, err := v.peers.request(ctx, broker, req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", kerr.NetworkException, err)
	}
	resp := got.(*kmsg.AddPartitionsToTxnResponse)
	if resp.ErrorCode != 0 {
		return nil, fmt.Errorf("coordinator %d: %w: %w",
			broker, kerr.InvalidTxnState, kerr.ErrorForCode(resp.ErrorCode))
	}
	absent := make(map[topicPartition]bool)
	for _, t := range resp.Transactions {
		for _, topic := range t.Topics {
			for _, p := range topic.Partitions {
				switch p.ErrorCode {
				case 0:
				case kerr.TransactionAbortable.Code:
					absent[topicPartition{topic.Topic, p.Partition}] = true
				case kerr.UnknownTopicOrPartition.Code, kerr.OperationNotAttempted.Code:
					return nil, kerr.CoordinatorNotAvailable // one of the two images lags
				default:
					return nil, kerr.ErrorForCode(p.ErrorCode)
				}
			}
		}
	}
	return txncoordinator.PartitionsOf(func(yield func(topic string, partition int32)) {
		for p := range absent {
			yield(p.topic, p.index)
		}
	}), nil
}

// produceVerificationError converts an error of checkTxn to the one that Produce returns.
func produceVerificationError(err error, op txnOp) error {
	code := kerr.TypedErrorForCode(handler.ErrorCode(err))
	switch code {
	case kerr.NetworkException, kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable,
		kerr.NotCoordinator:
	case kerr.ConcurrentTransactions:
		if op == txnAdd {
			return code
		}
	case kerr.InvalidTxnState:
		return handler.WithMessage(code, "Partition was not added to the transaction")
	default:
		return code
	}
	return handler.WithMessage(kerr.NotEnoughReplicas,
		"Unable to verify the partition has been added to the transaction. Underlying error: %s",
		code.Message)
}

// verifyOffsets ensures that a partition of the offsets topic is in the transaction, and returns
// the guard for the append. p is nil if this node has no replica.
func (v *txnVerifier) verifyOffsets(
	ctx context.Context, req *kmsg.TxnOffsetCommitRequest, p *partition.Partition,
) (partition.Guard, error) {
	if p == nil {
		return 0, kerr.NotCoordinator
	}
	op := txnAdd
	switch {
	case req.Version <= 3:
		op = txnVerify
	case req.Version == 4:
		op = txnVerifyAbortable
	}
	if !v.required(op) {
		return 0, nil
	}
	now := v.Clock.Now()
	guard, needed, err := p.Verify(req.ProducerID, req.ProducerEpoch, -1, op == txnAdd, now)
	if err != nil || !needed {
		return guard, err
	}
	ctx, cancel := context.WithTimeout(ctx, v.RequestTimeout())
	defer cancel()
	return guard, v.checkTxn(ctx, txnCheck{
		transactionalID: req.TransactionalID,
		producerID:      req.ProducerID,
		producerEpoch:   req.ProducerEpoch,
		partitions:      []topicPartition{{offsetsTopic, p.Index()}},
		op:              op,
	})[0]
}

// produceTxnOp returns the coordinator operation for a Produce version.
func produceTxnOp(version int16) txnOp {
	switch {
	case version <= 10:
		return txnVerify
	case version == 11:
		return txnVerifyAbortable
	default:
		return txnAdd
	}
}

package txnapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/coordinator"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// An Op is the coordinator operation that precedes a transactional append (KIP-890).
type Op int8

const (
	// OpVerify checks that the partitions are in the transaction. It serves Produce up to v10 and
	// TxnOffsetCommit up to v3, which predate TRANSACTION_ABORTABLE.
	OpVerify Op = iota
	// OpVerifyAbortable is the same for Produce v11 and TxnOffsetCommit v4.
	OpVerifyAbortable
	// OpAdd adds the partitions to the transaction. It serves all later versions.
	OpAdd
)

// A Check is a request to verify or add the partitions of one transactional append.
type Check struct {
	TransactionalID string
	ProducerID      int64
	ProducerEpoch   int16
	Partitions      []handler.PartitionKey
	Op              Op
	// An add waits for the markers of the previous transaction until Deadline, or until Draining is
	// closed.
	Deadline time.Time
	Draining <-chan struct{}
}

// A Verifier ensures that a partition is in a transaction before the first append to it.
type Verifier struct {
	*handler.Node
	Host *Host
}

// Required reports whether appends must call the coordinator. Only verification can be disabled.
func (v *Verifier) Required(op Op) bool {
	return op == OpAdd || v.Config().Bool("transaction.partition.verification.enable")
}

// Verify calls the local or remote transaction coordinator. It returns one error per partition,
// which is nil if the append may proceed. guard, unless it is 0, replaces those of the partitions.
//
// A fenced producer yields INVALID_PRODUCER_EPOCH, a partition outside the transaction
// INVALID_TXN_STATE or TRANSACTION_ABORTABLE, and a lost connection NETWORK_EXCEPTION.
func (v *Verifier) Verify(ctx context.Context, c Check) (guard partition.Guard, result []error) {
	result = make([]error, len(c.Partitions))
	set := txncoordinator.PartitionsOf(func(yield func(topic string, partition int32)) {
		for _, p := range c.Partitions {
			yield(p.Topic, p.Index)
		}
	})
	absent, err := v.callCoordinator(ctx, c, set)
	for n := 0; errors.Is(err, kerr.ConcurrentTransactions) && c.Op == OpAdd &&
		v.backOff(ctx, &c, n); n++ {
		absent, err = v.callCoordinator(ctx, c, set)
	}
	if p, ok := err.(txncoordinator.Provisional); ok {
		return partition.ProvisionalGuard(p.CoordinatorEpoch), result
	}
	for i, p := range c.Partitions {
		switch {
		case err != nil:
			result[i] = err
		case absent.Has(p.Topic, p.Index):
			result[i] = notInTxn(c.Op)
		}
	}
	return 0, result
}

// MustReport reports whether a partition's refusal to verify needs [Verifier.Report].
func MustReport(err error, op Op) bool {
	return op == OpAdd && errors.Is(err, kerr.InvalidProducerEpoch)
}

// Report adds partitions that have fenced the producer of c to its transaction. That succeeds only
// if the coordinator's log has gone back. The partitions then reject their markers too, and the
// coordinator retires the producer id.
func (v *Verifier) Report(ctx context.Context, c Check, fenced []handler.PartitionKey) {
	c.Partitions = fenced
	c.Deadline = time.Now()
	v.Verify(ctx, c)
}

// maxAddBackoff bounds the doubling of add.partitions.to.txn.retry.backoff.ms.
const maxAddBackoff = 200 * time.Millisecond

// backOff blocks until an add that has failed so often is due again, and reports false if it must
// fail instead.
func (v *Verifier) backOff(ctx context.Context, c *Check, failures int) bool {
	backoff := v.Duration("add.partitions.to.txn.retry.backoff.ms")
	backoff = max(backoff, min(backoff<<min(failures, 8), maxAddBackoff))
	if backoff < time.Until(c.Deadline) {
		select {
		case <-time.After(backoff):
			return true
		case <-c.Draining:
		case <-ctx.Done():
		}
	}
	return false
}

// notInTxn returns the error for a partition that is not in the transaction.
func notInTxn(op Op) error {
	if op == OpVerify {
		return kerr.InvalidTxnState
	}
	return kerr.TransactionAbortable
}

// callCoordinator returns the partitions that are not in the transaction.
func (v *Verifier) callCoordinator(
	ctx context.Context, c Check, set txncoordinator.Partitions,
) (absent txncoordinator.Partitions, err error) {
	if c.TransactionalID == "" {
		return nil, kerr.InvalidRequest
	}
	t := v.Image().Topic(cluster.TransactionState)
	if t == nil {
		return nil, kerr.CoordinatorNotAvailable
	}
	index := protocol.CoordinatorPartition(c.TransactionalID, int32(len(t.Partitions)))
	switch leader := t.Partitions[index].Leader; leader {
	case v.NodeID:
		absent, err = v.callLocal(ctx, c, index, set)
	case -1:
		return nil, kerr.CoordinatorNotAvailable
	default:
		ctx, stop := coordinator.While(ctx, v.Metadata.Load().Changed, func() bool {
			now, _ := v.LeaderOf(cluster.TransactionState, index)
			return now == leader
		})
		defer stop()
		absent, err = v.callRemote(ctx, c, leader, set)
	}
	if errors.Is(err, kerr.ProducerFenced) {
		err = kerr.InvalidProducerEpoch // a partition never returns PRODUCER_FENCED
	}
	return absent, err
}

func (v *Verifier) callLocal(
	ctx context.Context, c Check, index int32, set txncoordinator.Partitions,
) (txncoordinator.Partitions, error) {
	producer := txncoordinator.Producer{ID: c.ProducerID, Epoch: c.ProducerEpoch}
	if c.Op != OpAdd {
		return submitTxn(v.Node, v.Host.Get, index, txncoordinator.SubmitVerify,
			txncoordinator.Verify{
				TransactionalID: c.TransactionalID, Producer: producer, Partitions: set,
			}).Await(ctx)
	}
	return submitTxn(v.Node, v.Host.Get, index, txncoordinator.SubmitAddPartitions,
		txncoordinator.AddPartitions{
			TransactionalID: c.TransactionalID, Producer: producer, Partitions: set,
			ClientVersion: controlmarkers.TransactionV2, Provisional: true,
			Wait: min(completionWait, time.Until(c.Deadline)),
			// The leader checks the topic's id once more after this call.
			MetadataIndex: v.Image().Index,
		}).Await(ctx)
}

// callRemote calls a coordinator on another broker.
func (v *Verifier) callRemote(
	ctx context.Context, c Check, broker int32, set txncoordinator.Partitions,
) (txncoordinator.Partitions, error) {
	ctx, cancel := context.WithTimeout(ctx, min(v.RequestTimeout(), handler.ReplicationWait))
	defer cancel()
	t := kmsg.AddPartitionsToTxnRequestTransaction{
		TransactionalID: c.TransactionalID, ProducerID: c.ProducerID,
		ProducerEpoch: c.ProducerEpoch, VerifyOnly: c.Op != OpAdd,
	}
	protocol.AcceptProvisional(&t)
	for _, topic := range set {
		entry := kmsg.AddPartitionsToTxnRequestTransactionTopic{
			Topic: topic.Name, Partitions: topic.Partitions,
		}
		protocol.PutTopicID(&entry.UnknownTags, v.TopicID(topic.Name))
		t.Topics = append(t.Topics, entry)
	}
	req := &kmsg.AddPartitionsToTxnRequest{Version: 5}
	req.Transactions = append(req.Transactions, t)
	got, err := v.Peers.Request(ctx, broker, req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", kerr.NetworkException, err)
	}
	resp := got.(*kmsg.AddPartitionsToTxnResponse)
	if resp.ErrorCode != 0 {
		return nil, fmt.Errorf("coordinator %d: %w: %w",
			broker, kerr.InvalidTxnState, kerr.ErrorForCode(resp.ErrorCode))
	}
	absent := make(map[handler.PartitionKey]bool)
	for _, t := range resp.Transactions {
		if epoch, ok := protocol.ProvisionalOf(&t); ok {
			return nil, txncoordinator.Provisional{CoordinatorEpoch: epoch}
		}
		for _, topic := range t.Topics {
			for _, p := range topic.Partitions {
				switch p.ErrorCode {
				case 0:
				case kerr.TransactionAbortable.Code:
					absent[handler.KeyOf(topic.Topic, p.Partition)] = true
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
			yield(p.Topic, p.Index)
		}
	}), nil
}

// ProduceError converts an error of Verify to the one that Produce returns.
func ProduceError(err error, op Op) error {
	code := kerr.TypedErrorForCode(handler.ErrorCode(err))
	switch code {
	case kerr.NetworkException, kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable,
		kerr.NotCoordinator:
	case kerr.ConcurrentTransactions:
		if op == OpAdd {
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

// VerifyOffsets ensures that a partition of the offsets topic is in the transaction, and returns
// the guard for the append. p is nil if this node has no replica.
func (v *Verifier) VerifyOffsets(
	ctx context.Context, req *kmsg.TxnOffsetCommitRequest, p *partition.Partition,
) (partition.Guard, error) {
	if p == nil {
		return 0, kerr.NotCoordinator
	}
	op := OpAdd
	switch {
	case req.Version <= 3:
		op = OpVerify
	case req.Version == 4:
		op = OpVerifyAbortable
	}
	if !v.Required(op) {
		return 0, nil
	}
	now := v.Clock.Now()
	guard, needed, err := p.Verify(req.ProducerID, req.ProducerEpoch, -1, op == OpAdd, now)
	report := MustReport(err, op)
	if !needed && !report {
		return guard, err
	}
	ctx, cancel := context.WithTimeout(ctx, v.RequestTimeout())
	defer cancel()
	check := Check{
		TransactionalID: req.TransactionalID,
		ProducerID:      req.ProducerID,
		ProducerEpoch:   req.ProducerEpoch,
		Partitions:      []handler.PartitionKey{handler.KeyOf(cluster.ConsumerOffsets, p.Index())},
		Op:              op,
		Deadline:        time.Now().Add(completionWait),
	}
	if report {
		v.Report(ctx, check, check.Partitions)
		return 0, err
	}
	provisional, errs := v.Verify(ctx, check)
	return cmp.Or(provisional, guard), errs[0]
}

// ProduceOp returns the coordinator operation for a Produce version.
func ProduceOp(version int16) Op {
	switch {
	case version <= 10:
		return OpVerify
	case version == 11:
		return OpVerifyAbortable
	default:
		return OpAdd
	}
}

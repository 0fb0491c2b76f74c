package tools

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// transactionTimeout bounds how long a killed command holds up read_committed consumers.
const transactionTimeout = 20 * time.Second

// transactor is a transactional producer with one request in flight. It adds partitions explicitly
// (KIP-98), which works at every transaction.version. After an error it must not be used again,
// except to abort.
type transactor struct {
	coordinator *group
	spec        protocol.BatchSpec
	sequences   map[partition]int32
	added       map[partition]bool // to the open transaction
}

// transactor fences the earlier producers of id, and returns once their transaction has ended.
func (c *client) transactor(ctx context.Context, id string) (*transactor, error) {
	t := &transactor{
		coordinator: &group{client: c, id: id, kind: transactionCoordinator},
		spec:        protocol.BatchSpec{LeaderEpoch: -1, Transactional: true},
		sequences:   map[partition]int32{},
		added:       map[partition]bool{},
	}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &id, millis(transactionTimeout)
	return t, t.coordinator.do(ctx, func(to endpoint) error {
		resp, err := req.RequestWith(ctx, to)
		if err != nil {
			return err
		}
		t.spec.ProducerID, t.spec.ProducerEpoch = resp.ProducerID, resp.ProducerEpoch
		return codeError(resp.ErrorCode, nil)
	})
}

// send writes one batch within the transaction, which it begins if necessary.
func (t *transactor) send(ctx context.Context, p partition, records ...protocol.Record) error {
	c := t.coordinator.client
	t.spec.BaseTimestamp, t.spec.BaseSequence = time.Now().UnixMilli(), t.sequences[p]
	batch, err := protocol.AppendBatch(nil, t.spec, records)
	if err == nil && !t.added[p] {
		err = t.add(ctx, p)
	}
	if err == nil {
		err = c.atLeader(ctx, p, func(leader endpoint) error {
			return produce(ctx, leader, p, batch, kmsg.ProduceRequest{
				TransactionID: &t.coordinator.id, Acks: -1,
			})
		})
	}
	if err != nil {
		return fmt.Errorf("writing to %s: %w", p, err)
	}
	t.sequences[p] = protocol.AddSequence(t.sequences[p], int32(len(records)))
	return nil
}

func (t *transactor) add(ctx context.Context, p partition) error {
	req := kmsg.AddPartitionsToTxnRequest{
		TransactionalID: t.coordinator.id,
		ProducerID:      t.spec.ProducerID, ProducerEpoch: t.spec.ProducerEpoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{
			{Topic: p.topic, Partitions: []int32{p.index}},
		},
	}
	t.added[p] = true
	return t.coordinator.do(ctx, func(to endpoint) error {
		resp, err := req.RequestWith(ctx, to)
		if err != nil || len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
			return cmp.Or(err, errIncomplete)
		}
		code := resp.Topics[0].Partitions[0].ErrorCode
		if code == kerr.UnknownTopicOrPartition.Code {
			return kerr.LeaderNotAvailable // the coordinator has not learned of a new topic yet
		}
		return codeError(code, nil)
	})
}

func (t *transactor) commit(ctx context.Context) error {
	return t.end(ctx, kmsg.EndTxnRequest{Commit: true})
}

// abort ends the open transaction, if there is one. If that fails, the transaction times out.
func (t *transactor) abort(ctx context.Context) {
	if len(t.added) > 0 {
		_ = t.end(ctx, kmsg.EndTxnRequest{})
	}
}

func (t *transactor) end(ctx context.Context, req kmsg.EndTxnRequest) error {
	clear(t.added)
	req.TransactionalID = t.coordinator.id
	req.ProducerID, req.ProducerEpoch = t.spec.ProducerID, t.spec.ProducerEpoch
	return t.coordinator.do(ctx, func(to endpoint) error {
		resp, err := req.RequestWith(ctx, to)
		if err != nil {
			return err
		}
		return codeError(resp.ErrorCode, nil)
	})
}

package surveytest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol"
	"oncelog/survey"
)

// Until calls try until it succeeds, and fails the test after a minute. It is for what a cluster
// does in the background, such as electing a leader.
func Until(t testing.TB, try func(ctx context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	testenv.Eventually(t, time.Minute, func() error { return try(ctx) })
}

// NewTopics creates topics with one replica of each partition. Their settings are the defaults.
func NewTopics(t testing.TB, c survey.Cluster, partitions int32, names ...string) {
	t.Helper()
	req := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 60_000}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{
			Topic: name, NumPartitions: partitions, ReplicationFactor: 1,
		})
	}
	resp, err := req.RequestWith(t.Context(), survey.At(c, survey.AnyNode))
	if err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
}

// Commit stores a group's offset, and so creates a classic group.
func Commit(t testing.TB, c survey.Cluster, group string, p survey.TopicPartition, offset int64) {
	t.Helper()
	Until(t, func(ctx context.Context) error {
		req := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1}
		req.Topics = []kmsg.OffsetCommitRequestTopic{{
			Topic: p.Topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{
				{Partition: p.Partition, Offset: offset, LeaderEpoch: -1},
			},
		}}
		node, _ := survey.CoordinatorOf(ctx, c, survey.GroupCoordinator, group)
		resp, err := req.RequestWith(ctx, survey.At(c, node))
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	// The first group creates the coordinators' topic, whose other partitions may still be loading.
	Until(t, func(ctx context.Context) error {
		ask := func(ctx context.Context, node int32) (int16, error) {
			req := &kmsg.ListGroupsRequest{Version: 4, StatesFilter: []string{"Dead"}}
			resp, err := req.RequestWith(ctx, survey.At(c, node))
			if err != nil {
				return 0, err
			}
			return resp.ErrorCode, nil
		}
		codes, _, _ := survey.EachNode(ctx, c, ask)
		for _, code := range codes {
			if code == kerr.CoordinatorLoadInProgress.Code {
				return kerr.CoordinatorLoadInProgress
			}
		}
		return nil
	})
}

// A Writer is a producer that keeps its epoch from one transaction to the next, as before KIP-890.
type Writer struct {
	ValueBytes int           // the size of each record
	Age        time.Duration // by which their timestamps are in the past

	t         testing.TB
	cluster   survey.Cluster
	id        *string
	known     bool // to a coordinator
	spec      protocol.BatchSpec
	sequences map[survey.TopicPartition]int32
}

// NewWriter returns a producer with a transactional ID, or a plain one if id is empty.
func NewWriter(t testing.TB, c survey.Cluster, id string) *Writer {
	t.Helper()
	return newWriter(t, c, id, 900_000)
}

// NewTwoPhaseWriter returns a producer whose transactions have no timeout.
func NewTwoPhaseWriter(t testing.TB, c survey.Cluster, id string) *Writer {
	t.Helper()
	return newWriter(t, c, id, protocol.NoTransactionTimeout)
}

func newWriter(t testing.TB, c survey.Cluster, id string, timeout int32) *Writer {
	t.Helper()
	w := &Writer{t: t, cluster: c, sequences: map[survey.TopicPartition]int32{}}
	w.spec = protocol.BatchSpec{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1}
	if id == "" {
		return w
	}
	w.id = &id
	w.known = true
	w.spec.Transactional = true
	Until(t, func(ctx context.Context) error {
		req := &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: timeout}
		resp, err := req.RequestWith(ctx, w.coordinator(ctx))
		if err != nil {
			return err
		}
		w.spec.ProducerID = resp.ProducerID
		w.spec.ProducerEpoch = resp.ProducerEpoch
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	// The first ID creates the coordinators' topic, whose other partitions may still be loading.
	Until(t, func(ctx context.Context) error {
		all, err := survey.ListTransactions(ctx, c, nil)
		for _, s := range all.Silent {
			err = errors.Join(err, s.Err)
		}
		if errors.Is(err, kerr.CoordinatorLoadInProgress) {
			return err
		}
		return nil
	})
	return w
}

// Hanging returns the same producer, but one that does not add its partitions at the coordinator.
// It needs transaction.partition.verification.enable=false.
func (w *Writer) Hanging() *Writer {
	stray := *w
	stray.known = false
	return &stray
}

func (w *Writer) coordinator(ctx context.Context) kmsg.Requestor {
	node, _ := survey.CoordinatorOf(ctx, w.cluster, survey.TransactionCoordinator, *w.id)
	return survey.At(w.cluster, node)
}

// Write appends one batch of n records.
func (w *Writer) Write(p survey.TopicPartition, n int) {
	w.t.Helper()
	records := make([]protocol.Record, n)
	for i := range records {
		records[i].OffsetDelta = int32(i)
		records[i].Key = fmt.Append(nil, i)
		records[i].Value = make([]byte, w.ValueBytes)
	}
	w.spec.BaseTimestamp = time.Now().Add(-w.Age).UnixMilli()
	if w.id != nil {
		w.spec.BaseSequence = w.sequences[p]
		w.sequences[p] += int32(n)
	}
	if w.known {
		w.add(p)
	}
	Until(w.t, func(ctx context.Context) error {
		batch, _ := protocol.AppendBatch(nil, w.spec, records) // cannot fail without compression
		req := &kmsg.ProduceRequest{Version: 9, TransactionID: w.id, Acks: -1, TimeoutMillis: 9000}
		req.Topics = []kmsg.ProduceRequestTopic{{
			Topic: p.Topic,
			Partitions: []kmsg.ProduceRequestTopicPartition{
				{Partition: p.Partition, Records: batch},
			},
		}}
		node, _ := survey.LeaderOf(ctx, w.cluster, p)
		resp, err := req.RequestWith(ctx, survey.At(w.cluster, node))
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
}

func (w *Writer) add(p survey.TopicPartition) {
	w.t.Helper()
	Until(w.t, func(ctx context.Context) error {
		req := &kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: *w.id,
			ProducerID: w.spec.ProducerID, ProducerEpoch: w.spec.ProducerEpoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{
				{Topic: p.Topic, Partitions: []int32{p.Partition}},
			},
		}
		resp, err := req.RequestWith(ctx, w.coordinator(ctx))
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
}

// Commit commits the transaction, and waits for its markers.
func (w *Writer) Commit() error { return w.end(kmsg.EndTxnRequest{Commit: true}) }

// Abort aborts the transaction, and waits for its markers.
func (w *Writer) Abort() error { return w.end(kmsg.EndTxnRequest{}) }

func (w *Writer) end(req kmsg.EndTxnRequest) error {
	req.Version = 3
	req.TransactionalID = *w.id
	req.ProducerID = w.spec.ProducerID
	req.ProducerEpoch = w.spec.ProducerEpoch
	resp, err := req.RequestWith(w.t.Context(), w.coordinator(w.t.Context()))
	if err != nil {
		return err
	}
	AwaitEnd(w.t, w.cluster, *w.id)
	return kerr.ErrorForCode(resp.ErrorCode)
}

// AwaitEnd waits until a transactional ID has no markers left to write.
func AwaitEnd(t testing.TB, c survey.Cluster, id string) {
	t.Helper()
	Until(t, func(ctx context.Context) error {
		txn, err := survey.DescribeTransaction(ctx, c, id)
		if err == nil && txn.IsOpen() && !txn.IsOngoing() {
			return kerr.ConcurrentTransactions
		}
		return err
	})
}

package relay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/admin/produce"
	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/prose"
	"oncelog/survey"
)

// startKey is the key of the record that a relay writes before it looks for its last receipt. The
// key of a receipt is the transactional id.
const startKey = ""

// ensureReceiptsTopic creates the topic, or checks that it keeps a receipt for any length of time.
func ensureReceiptsTopic(ctx context.Context, c *kclient.Client, name string) error {
	err := c.Retry(ctx, func() error {
		_, err := survey.FindTopic(ctx, c.Nodes(), name)
		if !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return err
		}
		for _, replicas := range []int16{3, -1} { // Kafka's default is 1, also in a cluster
			err = survey.CreateTopic(ctx, c.Nodes(), name, 1, replicas, map[string]string{
				"cleanup.policy": "compact", "segment.bytes": "16777216",
				"delete.retention.ms": "600000", // each round leaves a marker
			})
			if !errors.Is(err, kerr.InvalidReplicationFactor) {
				break
			}
		}
		if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		return kerr.LeaderNotAvailable // until the metadata has the topic
	})
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return outbox.SetupError(fmt.Sprintf("this user needs the rights create, read, write and "+
			"describe-configs on the topic %s", name))
	}
	if err != nil {
		return fmt.Errorf("topic %s: %w", name, kclient.PlainError(err))
	}
	settings, err := survey.TopicSettings(ctx, c.Nodes(), name)
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return nil // someone else has created the topic
	}
	if slices.ContainsFunc(settings, func(s survey.Setting) bool {
		return s.Name == "cleanup.policy" && s.Value != "compact"
	}) {
		return outbox.SetupError(fmt.Sprintf("topic %s would delete old receipts. Fix: %s", name,
			prose.Command("oncelog", "topic", "set", name, "cleanup.policy=compact")))
	}
	return err
}

// An outboxProducer commits rounds. After an error it must only be closed.
type outboxProducer struct {
	kclient.Transactor
	kclient.RuleBook
	id, receipts string
}

// openProducer fences the earlier producers of id, and returns once their transaction has ended.
func openProducer(
	ctx context.Context, c *kclient.Client, id, receipts string,
) (*outboxProducer, error) {
	p := &outboxProducer{id: id, receipts: receipts}
	p.Cluster = c.Nodes()
	t, err := c.OpenTransactor(ctx, id, kgo.RecordPartitioner(produce.Partitioner{}),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ManualFlushing(), kgo.ProducerBatchMaxBytesFn(p.BatchBytes))
	if errors.Is(err, kerr.TransactionalIDAuthorizationFailed) {
		return nil,
			kclient.Coded(fmt.Sprintf("this user needs the right write on the transactional id "+
				"%q; or choose another with --transactional-id", id), err)
	}
	if err != nil {
		return nil, fmt.Errorf("transactional id %s: %w", id, err)
	}
	p.Transactor = *t
	return p, nil
}

func (p *outboxProducer) commitRows(
	ctx context.Context, records []*kgo.Record, receipt outbox.Receipt,
) error {
	value, _ := json.Marshal(receipt)
	last := &kgo.Record{Topic: p.receipts, Key: []byte(p.id), Value: value}
	return p.commitRecords(ctx, append(slices.Clip(records), last))
}

// commitRecords writes one transaction. It prefers the error of a rejected record, which makes
// others fail too.
func (p *outboxProducer) commitRecords(ctx context.Context, records []*kgo.Record) error {
	p.Open = true
	results := make(chan error, len(records))
	written := make([]atomic.Bool, len(records))
	err := p.Within(ctx, p.Settings.RetryTimeout, func(ctx context.Context) (first error) {
		if err := p.Begin(ctx); err != nil {
			return err
		}
		for i, r := range records {
			p.Produce(ctx, r, func(_ *kgo.Record, err error) {
				written[i].Store(err == nil)
				results <- err
			})
		}
		if err := p.Flush(ctx); err != nil {
			return err
		}
		for range records { // Flush does not wait for records that Produce has rejected
			err := <-results
			first = cmp.Or(first, err)
			if isRejection(err) {
				return err
			}
		}
		return first
	})
	for i := 0; err != nil && i < len(records); i++ {
		if !written[i].Load() {
			return fmt.Errorf("writing to %s: %w", records[i].Topic, err)
		}
	}
	if err != nil {
		return err
	}
	return p.Commit(ctx)
}

// mayEndAgain reports whether an EndTxn of the last commit may still be on its way. Before
// transaction version 2, it would commit a part of this producer's next transaction.
func (p *outboxProducer) mayEndAgain() bool { return p.EndTxnRequests.Load() > 1 }

// lastReceipt returns the last committed receipt of the transactional id, or an empty one.
//
// It reads up to a record that it has just committed, because a deposed leader may report an end
// of the log that is before the receipt.
func (p *outboxProducer) lastReceipt(ctx context.Context) (receipt outbox.Receipt, err error) {
	start := &kgo.Record{Topic: p.receipts, Key: []byte(startKey), Value: []byte(p.id)}
	err = p.commitRecords(ctx, []*kgo.Record{start})
	if err == nil && p.mayEndAgain() {
		err = errors.New("a commit had to be repeated")
	}
	var value []byte
	for back, from := int64(16), start.Offset; err == nil && value == nil && from > 0; back *= 32 {
		from = max(start.Offset-back, 0)
		value, err = p.findReceipt(ctx, from, start.Offset)
	}
	if err == nil && value != nil && json.Unmarshal(value, &receipt) != nil {
		err = fmt.Errorf("the last record with the key %q is not a receipt", p.id)
	}
	if err != nil {
		return receipt, fmt.Errorf("finding the last receipt in %s: %w", p.receipts, err)
	}
	return receipt, nil
}

// findReceipt returns the last value of the transactional id in a range of offsets, or nil.
func (p *outboxProducer) findReceipt(ctx context.Context, from, to int64) (last []byte, err error) {
	k, err := p.Settings.OpenRecords(kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
			p.receipts: {0: kgo.NewOffset().At(from)},
		}),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.KeepControlRecords(),
		kgo.FetchMaxWait(time.Second))
	if err != nil {
		return nil, err
	}
	defer k.Shutdown()
	for read := from - 1; read < to && err == nil; {
		// The transaction of another table's relay may be in the way until it times out.
		err = k.Within(ctx, 2*kclient.TransactionTimeout, func(ctx context.Context) error {
			fetches := k.PollFetches(ctx)
			for r := range fetches.RecordsAll() {
				read = r.Offset
				if !r.Attrs.IsControl() && string(r.Key) == p.id {
					last = r.Value
				}
			}
			return fetches.Err()
		})
	}
	return last, err
}

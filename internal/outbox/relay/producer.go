package relay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/admin/produce"
	"oncelog/internal/commitguard"
	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/prose"
	"oncelog/survey"
)

// startKey is the key of the record that a relay writes before it looks for its last receipt. The
// key of a receipt is the transactional id.
const startKey = ""

// parkedKey is the key of the last receipt of a database, once another uses its transactional id.
func parkedKey(id, origin string) string { return id + " @" + origin }

func isParked(key string) bool { return parkedSuffix.MatchString(key) }

var parkedSuffix = regexp.MustCompile(` @[\d/A-F]+$`)

// isKeyOf reports whether a key has receipts of a transactional id, which may be parked.
func isKeyOf(id, key string) bool { return key == id || strings.HasPrefix(key, parkedKey(id, "")) }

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
				"delete.retention.ms": "600000", // Each round leaves a marker.
				// The older receipts name the rows that return after a failover.
				"min.compaction.lag.ms": "600000",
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
	guard        commitguard.Guard
	id, receipts string
	last         bookmark // its last record in the topic of the receipts
	clock        brokerClock
}

// openProducer fences the earlier producers of id, and returns once their transaction has ended.
func openProducer(
	ctx context.Context, c *kclient.Client, id, receipts string,
) (*outboxProducer, error) {
	p := &outboxProducer{id: id, receipts: receipts}
	p.Cluster = c.Nodes()
	t, err := c.OpenTransactor(ctx, id, kgo.RecordPartitioner(produce.Partitioner{}),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.WithHooks(&p.guard),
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

func (p *outboxProducer) commitReceipt(
	ctx context.Context, key string, receipt outbox.Receipt,
) error {
	value, _ := json.Marshal(receipt)
	return p.commitAlone(ctx, &kgo.Record{Topic: p.receipts, Key: []byte(key), Value: value})
}

func (p *outboxProducer) commitAlone(ctx context.Context, record *kgo.Record) error {
	return p.commitRecords(ctx, nil, func() (*kgo.Record, error) { return record, nil })
}

// A receiptError is the rejection of a receipt, for which no row is to blame.
type receiptError struct{ error }

func (e receiptError) Unwrap() error { return e.error }

// commitRecords writes one transaction. Once the records have their offsets, receipt returns its
// last record, which is in the topic of the receipts.
func (p *outboxProducer) commitRecords(
	ctx context.Context, records []*kgo.Record, receipt func() (*kgo.Record, error),
) error {
	p.Open = true
	err := p.Within(ctx, p.Settings.RetryTimeout, func(ctx context.Context) error {
		p.guard.Begin(ctx, p.Client)
		return p.Begin(ctx)
	})
	if err == nil && len(records) > 0 {
		err = p.write(ctx, records)
	}
	if err != nil {
		return err
	}
	last, err := receipt()
	if err != nil {
		return err
	}
	if err := p.write(ctx, []*kgo.Record{last}); err != nil {
		return receiptError{err}
	}
	p.last = bookmark{last.Offset, last.ProducerID, last.ProducerEpoch, last.Timestamp.UnixMilli()}
	p.Open = false // After an error, the next producer ends the transaction.
	return p.Within(ctx, p.Settings.RetryTimeout, func(ctx context.Context) error {
		return p.guard.Commit(ctx,
			func(ctx context.Context) error { return p.End(ctx, kgo.TryCommit) })
	})
}

// write prefers the error of a rejected record, which makes others fail too.
func (p *outboxProducer) write(ctx context.Context, records []*kgo.Record) error {
	results := make(chan error, len(records))
	written := make([]atomic.Bool, len(records))
	err := p.Within(ctx, p.Settings.RetryTimeout, func(ctx context.Context) (first error) {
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
	return err
}

// mayEndAgain reports whether an EndTxn of the last commit may still be on its way. Before
// transaction version 2, it would commit a part of this producer's next transaction.
func (p *outboxProducer) mayEndAgain() bool { return p.EndTxnRequests.Load() > 1 }

// checkEnded returns an error unless the producer may begin another transaction.
func (p *outboxProducer) checkEnded() error {
	if p.mayEndAgain() {
		return errors.New("a commit had to be repeated")
	}
	return nil
}

// identify returns the cluster id of the brokers, and the id of a topic in hex.
func identify(ctx context.Context, c survey.Cluster, name string) (cluster, topic string, _ error) {
	m, err := survey.Metadata(ctx, c, []string{name})
	if err != nil {
		return "", "", err
	}
	if len(m.Topics) != 1 || m.Topics[0].ErrorCode != 0 {
		return "", "", errNoAnswer
	}
	return *cmp.Or(m.ClusterID, new("")), fmt.Sprintf("%x", m.Topics[0].TopicID), nil
}

// A storedReceipt is the result of a search for the last receipt.
type storedReceipt struct {
	outbox.Receipt
	found bool
	time  time.Time // of its record
}

// isOld reports whether v0.5.0 has written the receipt, which then has no number.
func (s storedReceipt) isOld() bool { return s.found && s.Origin == "" }

// markEnd commits a record up to which readReceipts then reads. A deposed leader may report an end
// of the log that is before the last receipt.
func (p *outboxProducer) markEnd(ctx context.Context) error {
	start := &kgo.Record{Topic: p.receipts, Key: []byte(startKey), Value: []byte(p.id)}
	return cmp.Or(p.commitAlone(ctx, start), p.checkEnded())
}

// lastReceipt returns the last committed receipt of the transactional id.
func (p *outboxProducer) lastReceipt(ctx context.Context) (receipt storedReceipt, err error) {
	err = p.markEnd(ctx)
	var last *kgo.Record
	for back, from := int64(16), p.last.offset; err == nil && last == nil && from > 0; back *= 32 {
		from = max(p.last.offset-back, 0)
		err = p.readReceipts(ctx, from, func(r *kgo.Record) error {
			if string(r.Key) == p.id {
				last = r
			}
			return nil
		})
	}
	if err == nil && last != nil && last.Value != nil {
		receipt.found = true
		receipt.time = last.Timestamp
		if !decodeReceipt(last.Value, &receipt.Receipt) {
			err = fmt.Errorf("the last record with the key %q is not a receipt", p.id)
		}
	}
	if err != nil {
		return receipt, fmt.Errorf("finding the last receipt in %s: %w", p.receipts, err)
	}
	return receipt, nil
}

func decodeReceipt(value []byte, to *outbox.Receipt) (ok bool) {
	return json.Unmarshal(value, to) == nil && len(to.IDs) == len(to.Created)
}

// readReceipts visits the committed records from an offset up to the producer's last one.
func (p *outboxProducer) readReceipts(
	ctx context.Context, from int64, visit func(*kgo.Record) error,
) error {
	k, err := p.Settings.OpenRecords(kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
			p.receipts: {0: kgo.NewOffset().At(from)},
		}),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.KeepControlRecords(),
		kgo.FetchMaxWait(time.Second))
	if err != nil {
		return err
	}
	defer k.Shutdown()
	for read := from - 1; read < p.last.offset; {
		var fetches kgo.Fetches
		// The transaction of another table's relay may be in the way until it times out.
		err := k.Within(ctx, 2*kclient.TransactionTimeout, func(ctx context.Context) error {
			fetches = k.PollFetches(ctx)
			return fetches.Err()
		})
		if err != nil {
			return err
		}
		for r := range fetches.RecordsAll() {
			read = r.Offset
			if r.Attrs.IsControl() && r.Offset > p.last.offset && p.clock.told.IsZero() {
				p.clock = brokerClock{r.Timestamp, time.Now()}
			}
			if r.Attrs.IsControl() {
				continue
			}
			if err := visit(r); err != nil {
				return err
			}
		}
	}
	return nil
}

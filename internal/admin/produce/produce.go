package produce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/cpu"

	"oncelog/internal/kclient"
	"oncelog/internal/prose"
	"oncelog/internal/recordline"
	"oncelog/protocol"
	"oncelog/survey"
)

const (
	// DeliveryTimeout is how long records may wait without any acknowledgement.
	DeliveryTimeout = 30 * time.Second
)

// Options say how [Run] reads and writes.
type Options struct {
	// Topic receives all records. If it is empty, each line is a record that names its topic.
	Topic string
	// Key, Headers and Partition, unless they are nil or negative, apply to all records.
	Key          []byte
	Headers      []protocol.Header
	Partition    int32
	AnyPartition bool // ignore the partitions that lines name

	// By default each line is a value, unless the first is as "consume --json" prints it.
	Records      bool   // each line is a record, as package recordline defines it
	Raw          bool   // each line is a value; it ends only at LF, and may be empty or binary
	Whole        bool   // the whole input is one value
	KeySeparator string // if not empty, each line is a key, this text and a value

	Compression string // a value of compression.type; "" is none

	Transaction     bool
	TransactionalID string        // "" for a random one
	Timeout         time.Duration // of the transaction

	Notef    func(format string, args ...any)
	Ready    func() // if set, it is called before the first read
	Progress func() // if set, it is called after each read
}

// Result counts what the brokers have acknowledged.
type Result struct {
	Records int64            `json:"records"`
	Topics  map[string]int64 `json:"topics"`
	// EmptyLines is the number of empty lines that were skipped.
	EmptyLines int `json:"emptyLines"`
	// Last is the place of the record that was acknowledged last.
	LastPartition int32 `json:"lastPartition"`
	LastOffset    int64 `json:"lastOffset"`
}

// A sentRecord is a record and also its context, by which its promise finds the other fields.
type sentRecord struct {
	context.Context
	record kgo.Record
	line   int
	rules  *kclient.TopicRules
}

// A topicWriter is one run of Produce.
type topicWriter struct {
	Options
	kclient.RuleBook
	records *kclient.RecordClient
	cancel  context.CancelCauseFunc // stops reading the input
	expiry  *time.Timer             // of the transaction; nil before its first record

	settings   *kclient.Client
	disconnect func()         // ends records and its watchers
	compressor kgo.Compressor // nil for none
	// unflushed has the bytes of each topic since the last flush. It is nil while franz-go limits
	// the batches, which is faster.
	unflushed map[*kclient.TopicRules]int

	arena   []byte                   // free space for the bytes of records
	slab    []sentRecord             // free records
	promise func(*kgo.Record, error) // settle, which would be allocated for each record
	sent    int64

	// franz-go's promises run one at a time, and own these until pending is zero. They run on
	// another processor than send, so the two share no cache line.
	_       cpu.CacheLinePad
	pending sync.WaitGroup // also counts the free records, which saves an Add for each
	acked   atomic.Int64
	last    *kgo.Record
	highest int         // the highest line that is acknowledged
	failed  *sentRecord // the first in the input that has failed, or nil
	failure error
}

// Run writes the lines of input as records, and returns once all in-sync replicas have them.
// It never creates a topic. It stops at the first bad line, and the error then says what was
// written. A Read of input that blocks may outlast the call.
func Run(
	ctx context.Context, c *kclient.Client, cluster survey.Cluster, input io.Reader, o Options,
) (Result, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w := &topicWriter{Options: o, cancel: cancel}
	w.Cluster = cluster
	w.promise = w.settle
	if err := w.open(ctx, c); err != nil {
		return Result{}, err
	}
	defer func() { w.disconnect() }()
	lines := &lineReader{Options: o}
	err := lines.read(ctx, input, func(r *recordline.Record) error {
		return w.send(ctx, r, lines.number)
	})
	err = cmp.Or(context.Cause(ctx), err)
	if err == nil {
		err = w.flush(ctx)
	}
	if ctx.Err() != nil && o.Transaction {
		w.await(kclient.CloseTimeout, w.records.AbortBufferedRecords)
	} else { // the lines before a bad one are still written
		w.await(2*DeliveryTimeout, w.records.Flush)
		err = cmp.Or(err, context.Cause(ctx))
	}
	if w.failed != nil && (err == errRejected || !o.Transaction) {
		err = w.rejection()
	}
	if o.Transaction {
		err = w.end(err)
	} else if err != nil && w.sent == 0 {
		err = fmt.Errorf("nothing was written: %w", err)
	} else if err != nil {
		err = fmt.Errorf("stopped after %s: %w", prose.Count(w.acked.Load(), "record"), err)
	}
	return w.result(lines.empty), err
}

func (w *topicWriter) open(ctx context.Context, settings *kclient.Client) (err error) {
	codec := kclient.Codecs[cmp.Or(w.Compression, "none")]
	if codec == nil {
		return fmt.Errorf("the compression %q is none of %s",
			w.Compression, strings.Join(slices.Sorted(maps.Keys(kclient.Codecs)), ", "))
	}
	w.compressor, err = kgo.DefaultCompressor(codec())
	if err != nil {
		return err
	}
	if w.Topic != "" {
		_, err = w.Rules(ctx, w.Topic)
	} else {
		_, err = settings.Metadata(ctx, kclient.NamedTopics())
	}
	if err != nil {
		return err
	}
	w.settings = settings.Fork()
	w.settings.RetryTimeout = max(settings.RetryTimeout, DeliveryTimeout)
	w.settings.OnSlow = func(err error) { w.Notef("Still trying: %v", err) }
	if !w.Transaction {
		return w.connect()
	}
	w.TransactionalID = cmp.Or(w.TransactionalID, settings.RandomName("produce"))
	if w.compressor != nil { // A transaction cannot change its client when a large record comes.
		w.unflushed = map[*kclient.TopicRules]int{}
	}
	if err := w.connect(); err != nil {
		return err
	}
	err = w.records.FenceAndBegin(ctx)
	if err != nil {
		w.disconnect()
	}
	return err
}

// connect opens w.records. It ends the previous client, which must have no records left.
func (w *topicWriter) connect() error {
	opts := []kgo.Opt{
		kgo.RecordPartitioner(Partitioner{}),
		kgo.ProducerBatchCompression(kclient.Codecs[cmp.Or(w.Compression, "none")]()),
		kgo.MaxBufferedRecords(50_000), kgo.MaxBufferedBytes(2 * kclient.MaxRecordBytes),
		kgo.ProducerLinger(5 * time.Millisecond), kgo.StopProducerOnDataLossDetected(),
		// The timeout counts from a record's own time, which may be long ago.
		kgo.RecordDeliveryTimeout(0),
		kgo.ProducerBatchMaxBytesFn(w.BatchBytes),
	}
	if w.unflushed != nil {
		opts = append(opts, kgo.ProducerBatchMaxBytes(2*kclient.MaxRecordBytes))
	}
	if w.Transaction {
		opts = append(opts,
			kgo.TransactionalID(w.TransactionalID), kgo.TransactionTimeout(w.Timeout))
	}
	k, err := w.settings.OpenRecords(opts...)
	if err != nil {
		return err
	}
	if w.records != nil {
		w.disconnect()
	}
	var watchdog sync.WaitGroup
	watchdog.Go(func() { k.StopWhenStalled(w.settings.RetryTimeout, &w.acked) })
	detach := context.AfterFunc(k.Lifetime, func() { w.cancel(context.Cause(k.Lifetime)) })
	w.records = k
	w.disconnect = func() {
		detach()
		k.Shutdown()
		watchdog.Wait()
	}
	return nil
}

var errRejected = errors.New("a record has failed")

// send copies r and hands it to franz-go.
func (w *topicWriter) send(ctx context.Context, r *recordline.Record, line int) error {
	rules, err := w.Rules(ctx, r.Topic)
	err = cmp.Or(err, ctx.Err())
	if err != nil {
		return err
	}
	if len(w.slab) == 0 {
		w.slab = make([]sentRecord, 128)
		w.pending.Add(len(w.slab))
	}
	sent := &w.slab[0]
	rec := &w.slab[0].record
	sent.Context = context.Background()
	sent.line = line
	sent.rules = rules
	rec.Context = sent
	rec.Topic = rules.Name
	rec.Partition = r.Partition
	rec.Timestamp = r.Time
	rec.Key = w.clone(r.Key)
	rec.Value = w.clone(r.Value)
	for _, h := range r.Headers {
		rec.Headers = append(rec.Headers, kgo.RecordHeader{Key: h.Key, Value: w.clone(h.Value)})
	}
	if err := w.admit(ctx, rules, rec); err != nil {
		return err
	}
	w.sent++
	if w.Transaction && w.expiry == nil {
		w.expiry = time.AfterFunc(w.Timeout, func() {
			w.cancel(fmt.Errorf("the transaction took longer than %v; %w", w.Timeout,
				cmp.Or(w.records.ConnectError(), errors.New("raise --timeout"))))
		})
	}
	w.slab = w.slab[1:]
	w.records.Produce(w.records.Lifetime, rec, w.promise)
	return nil
}

// settle is the promise of every record.
func (w *topicWriter) settle(rec *kgo.Record, err error) {
	defer w.pending.Done()
	sent := rec.Context.(*sentRecord)
	if err == nil {
		w.last = rec
		w.highest = max(w.highest, sent.line)
		w.acked.Add(1)
		sent.rules.Written++
	} else if w.failed == nil || sent.line < w.failed.line {
		w.failed = sent
		w.failure = err
		w.cancel(errRejected)
	}
}

// clone is bytes.Clone with fewer allocations.
func (w *topicWriter) clone(data []byte) []byte {
	if data == nil {
		return nil
	}
	if len(w.arena) <= len(data) {
		w.arena = make([]byte, max(256<<10, len(data)+1))
	}
	n := copy(w.arena, data)
	data = w.arena[:n:n]
	w.arena = w.arena[n:]
	return data
}

// await runs op, which ends the wait of the buffered records, and waits for their promises.
func (w *topicWriter) await(timeout time.Duration, op func(context.Context) error) {
	_ = w.records.Within(context.Background(), timeout, op)
	w.pending.Add(-len(w.slab))
	w.pending.Wait() // a stopped client fails them all
}

// rejection explains why a batch has failed.
func (w *topicWriter) rejection() error {
	err := cmp.Or(context.Cause(w.records.Lifetime), kclient.PlainError(w.failure))
	line := w.failed.line
	topic := w.failed.rules
	later := ""
	switch {
	case !kclient.IsBrokerError(err) && !w.Transaction:
		return fmt.Errorf("line %d and later ones may or may not be written: %w", line, err)
	case kclient.IsAny(err, kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed):
		// The latter refuses a producer id to a user who may write nowhere.
		err = kclient.Coded(fmt.Sprintf("this user may not write to topic %q", topic.Name), err)
	case errors.Is(err, kerr.MessageTooLarge) && topic.Assumed:
		err = fmt.Errorf("%w%s", err, topic.Assumption())
	}
	if w.highest > line && !w.Transaction {
		later = fmt.Sprintf(", but some lines up to line %d were written", w.highest)
	}
	return fmt.Errorf("the batch that begins at line %d has failed%s: %w", line, later, err)
}

// end commits the transaction if err is nil, and aborts it otherwise.
func (w *topicWriter) end(err error) error {
	if w.expiry != nil {
		w.expiry.Stop()
	}
	k := w.records
	timeout := w.records.Settings.RetryTimeout
	if err != nil {
		timeout = kclient.CloseTimeout // otherwise the broker aborts it after w.Timeout
	}
	failed := k.Within(context.Background(), timeout, func(ctx context.Context) error {
		return k.End(ctx, kgo.TransactionEndTry(err == nil))
	})
	// An earlier attempt, whose response was lost, may have committed before the fencing.
	if cause := cmp.Or(err, failed); (err != nil || k.EndTxnRequests.Load() <= 1) &&
		kclient.IsAny(cause, kerr.ProducerFenced, kerr.InvalidProducerEpoch,
			kerr.TransactionAbortable) {
		err = fmt.Errorf("the broker has aborted the transaction: %w", cause)
	}
	if err != nil {
		return fmt.Errorf("nothing was committed: %w", err)
	}
	if failed != nil {
		return fmt.Errorf("the commit was not confirmed, so either all records are committed or "+
			"none; look at the transactional id %q before you try again: %w",
			w.TransactionalID, failed)
	}
	return nil
}

func (w *topicWriter) result(emptyLines int) Result {
	p := Result{w.acked.Load(), map[string]int64{}, emptyLines, -1, -1}
	for _, rules := range w.Topics.Range {
		if t := rules.(*kclient.TopicRules); t.Written > 0 {
			p.Topics[t.Name] = t.Written
		}
	}
	if w.last != nil {
		p.LastPartition = w.last.Partition
		p.LastOffset = w.last.Offset
	}
	return p
}

// Partitioner keeps the partition of a record that has one. It places the others like Kafka's Java
// client: by key, or else in one partition until a batch is full.
type Partitioner struct{ kgo.TopicPartitioner }

func (Partitioner) ForTopic(topic string) kgo.TopicPartitioner {
	return Partitioner{kgo.StickyKeyPartitioner(nil).ForTopic(topic)}
}

func (p Partitioner) RequiresConsistency(r *kgo.Record) bool {
	return r.Partition >= 0 || r.Key != nil
}

func (p Partitioner) Partition(r *kgo.Record, n int) int {
	if r.Partition >= 0 {
		return int(r.Partition)
	}
	return p.TopicPartitioner.Partition(r, n)
}

func (p Partitioner) OnNewBatch() {
	p.TopicPartitioner.(kgo.TopicPartitionerOnNewBatch).OnNewBatch()
}

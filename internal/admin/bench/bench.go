package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/admin/consume"
	"oncelog/internal/admin/produce"
	"oncelog/internal/kclient"
	"oncelog/internal/prose"
	"oncelog/internal/recordline"
	"oncelog/survey"
)

// Options configure [Run].
type Options struct {
	// Topic must not exist. It and TransactionalID are random if they are empty.
	Topic, TransactionalID string

	Partitions  int32
	RecordBytes int
	Duration    time.Duration // of each load
	MaxBytes    int64         // the most that each load writes

	Notef func(format string, args ...any)
	Done  func(Load) // is called after each load
}

// A Load is the result of one load. Latencies are zero where they are not measured.
type Load struct {
	Name      string  `json:"name"`
	Count     int64   `json:"count"` // of records or transactions
	Seconds   float64 `json:"seconds"`
	PerSecond float64 `json:"perSecond"`
	MBPerSec  float64 `json:"megabytesPerSecond"` // of values
	P50Millis float64 `json:"p50Millis,omitempty"`
	P99Millis float64 `json:"p99Millis,omitempty"`
}

// bench is one run of Bench.
type bench struct {
	Options
	reader   *kclient.Client // for the loads that consume
	cluster  survey.Cluster
	settings *kclient.Client
	value    []byte
	written  int64 // records, by the load produce
}

// Run measures a cluster with loads on a new topic, which it then deletes.
func Run(ctx context.Context, c *kclient.Client, cluster survey.Cluster, o Options) (err error) {
	b := &bench{Options: o, reader: c, cluster: cluster, settings: c.Fork()}
	b.settings.RetryTimeout = produce.DeliveryTimeout
	b.value = make([]byte, o.RecordBytes)
	b.Topic = cmp.Or(o.Topic, "oncelog-bench-"+strings.ToLower(rand.Text()[:10]))
	b.TransactionalID = cmp.Or(o.TransactionalID, c.RandomName("bench"))
	rand.Read(b.value) // so that a topic's compression gains nothing
	if err := b.fitDisks(ctx); err != nil {
		return err
	}
	// The retention removes the records if the command is killed.
	err = survey.CreateTopic(ctx, cluster, b.Topic, o.Partitions, -1,
		map[string]string{"cleanup.policy": "delete", "retention.ms": "3600000"})
	if err != nil {
		return fmt.Errorf("creating the topic %q: %w", b.Topic, err)
	}
	defer func() {
		failed := survey.DeleteTopic(context.WithoutCancel(ctx), cluster, b.Topic)
		if failed != nil {
			o.Notef("The topic %q remains, because it cannot be deleted: %v", b.Topic, failed)
			err = cmp.Or(err, failed)
		}
	}()
	for _, load := range []struct {
		name string
		run  func(context.Context) (Load, error)
	}{
		{"produce", b.produce}, {"consume", b.consume},
		{"acknowledge", b.acknowledge}, {"transaction", b.transact}, {"end-to-end", b.endToEnd},
	} {
		result, err := load.run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", load.name, kclient.PlainError(err))
		}
		result.Name = load.name
		o.Done(result)
	}
	return nil
}

// fitDisks lowers MaxBytes, so that the loads neither fill a disk nor make its budget delete the
// records of other topics. Apache Kafka has no report of its disks.
func (b *bench) fitDisks(ctx context.Context) error {
	const (
		writingLoads = 4
		margin       = 2
	)
	disks, _ := survey.DescribeDisks(ctx, b.cluster, "")
	limit := b.MaxBytes
	for _, node := range disks.Nodes {
		for _, d := range node.Disks {
			room := d.FreeBytes
			if node.Budget != "" {
				room = min(room, d.TargetBytes-d.UsedBytes)
			}
			if d.TotalBytes > 0 {
				limit = min(limit, room/writingLoads/margin)
			}
		}
	}
	if limit == b.MaxBytes {
		return nil
	}
	b.MaxBytes = limit
	if limit < 10*b.recordCost() {
		return kclient.Failf("a disk or its budget has no room for the loads; see the command disk")
	}
	b.Notef("Each load writes at most %s, because a disk has little room.", prose.Bytes(limit))
	return nil
}

// recordCost is about the most that a record takes on disk, with its batch and its marker.
func (b *bench) recordCost() int64 { return int64(b.RecordBytes) + 2*kclient.BatchOverhead }

// open returns a client that has written to each partition, so a load does not measure connecting.
func (b *bench) open(ctx context.Context, transactional bool) (*kclient.RecordClient, error) {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(b.Topic), kgo.RecordPartitioner(produce.Partitioner{}),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0),
		kgo.MaxBufferedRecords(100_000), kgo.MaxBufferedBytes(2 * kclient.MaxRecordBytes),
		kgo.UnknownTopicRetries(-1),
	}
	if transactional {
		opts = append(opts, kgo.TransactionalID(b.TransactionalID))
	}
	k, err := b.settings.OpenRecords(opts...)
	if err != nil {
		return nil, err
	}
	if transactional {
		err = k.FenceAndBegin(ctx)
	}
	if err == nil {
		err = k.Within(ctx, produce.DeliveryTimeout, func(ctx context.Context) error {
			var records []*kgo.Record
			for i := range b.Partitions {
				records = append(records, &kgo.Record{Partition: i})
			}
			if err := k.ProduceSync(ctx, records...).FirstErr(); err != nil || !transactional {
				return err
			}
			return k.End(ctx, kgo.TryCommit)
		})
	}
	if err != nil {
		k.Shutdown()
	}
	return k, err
}

func (b *bench) result(count int64, took time.Duration, latencies []time.Duration) Load {
	l := Load{Count: count, Seconds: took.Seconds()}
	l.PerSecond = float64(count) / l.Seconds
	l.MBPerSec = l.PerSecond * float64(b.RecordBytes) / 1e6
	slices.Sort(latencies)
	if len(latencies) > 0 {
		l.P50Millis = latencies[len(latencies)/2].Seconds() * 1000
		l.P99Millis = latencies[len(latencies)*99/100].Seconds() * 1000
	}
	return l
}

// more reports whether a load that began at start should write another record.
func (b *bench) more(start time.Time, count int64) bool {
	return count == 0 || time.Since(start) < b.Duration && count*b.recordCost() < b.MaxBytes
}

// produce writes as fast as the in-sync replicas acknowledge.
func (b *bench) produce(ctx context.Context) (result Load, err error) {
	k, err := b.open(ctx, false)
	if err != nil {
		return result, err
	}
	defer k.Shutdown()
	err = k.Within(ctx, b.Duration+produce.DeliveryTimeout, func(ctx context.Context) error {
		start := time.Now()
		promise := kgo.AbortingFirstErrPromise(k.Client)
		for ; b.more(start, b.written) && ctx.Err() == nil; b.written++ {
			k.Produce(ctx, &kgo.Record{Partition: -1, Value: b.value}, promise.Promise())
		}
		err := cmp.Or(promise.Err(), ctx.Err())
		result = b.result(b.written, time.Since(start), nil)
		return err
	})
	return result, err
}

func (b *bench) read(ctx context.Context, o consume.Options) error {
	o.Topics = []string{b.Topic}
	o.Partition = survey.AllPartitions
	o.Notef = b.Notef
	return consume.Run(ctx, b.reader, b.cluster, o)
}

// consume reads what produce has written.
func (b *bench) consume(ctx context.Context) (Load, error) {
	start := time.Now()
	count := -int64(b.Partitions) // open's records do not count
	err := b.read(ctx, consume.Options{Emit: func(records []recordline.Record) (int, error) {
		count += int64(len(records))
		return len(records), nil
	}})
	if err == nil && count != b.written {
		err = fmt.Errorf("%d records were acknowledged, but %d were read", b.written, count)
	}
	return b.result(count, time.Since(start), nil), err
}

// serially times one step after another. Each step writes one record.
func (b *bench) serially(
	ctx context.Context, transactional bool, after func(context.Context, *kgo.Record) error,
) (result Load, err error) {
	k, err := b.open(ctx, transactional)
	if err != nil {
		return result, err
	}
	defer k.Shutdown()
	step := func(ctx context.Context, r *kgo.Record) error {
		if !transactional {
			return k.ProduceSync(ctx, r).FirstErr()
		}
		if err := k.Begin(ctx); err != nil {
			return err
		}
		if err := k.ProduceSync(ctx, r).FirstErr(); err != nil {
			return err
		}
		return k.End(ctx, kgo.TryCommit)
	}
	err = k.Within(ctx, b.Duration+produce.DeliveryTimeout, func(ctx context.Context) error {
		var latencies []time.Duration
		start := time.Now()
		for b.more(start, int64(len(latencies))) {
			began := time.Now()
			r := &kgo.Record{Value: b.value}
			if err := step(ctx, r); err != nil {
				return err
			}
			if err := after(ctx, r); err != nil {
				return err
			}
			latencies = append(latencies, time.Since(began))
		}
		result = b.result(int64(len(latencies)), time.Since(start), latencies)
		return nil
	})
	return result, err
}

func noWait(context.Context, *kgo.Record) error { return nil }

func (b *bench) acknowledge(ctx context.Context) (Load, error) {
	return b.serially(ctx, false, noWait)
}

func (b *bench) transact(ctx context.Context) (Load, error) {
	return b.serially(ctx, true, noWait)
}

// endToEnd times each transaction from its beginning until a read_committed consumer has it.
func (b *bench) endToEnd(ctx context.Context) (Load, error) {
	k, err := b.settings.OpenRecords(kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(time.Second))
	if err != nil {
		return Load{}, err
	}
	defer k.Shutdown()
	subscribed := false
	return b.serially(ctx, true, func(ctx context.Context, written *kgo.Record) error {
		if !subscribed {
			subscribed = true
			k.AddConsumePartitions(map[string]map[int32]kgo.Offset{
				b.Topic: {written.Partition: kgo.NewOffset().At(written.Offset)},
			})
		}
		for {
			fetches := k.PollFetches(ctx)
			if err := k.PollError(ctx, fetches); err != nil || fetches.NumRecords() > 0 {
				return err
			}
		}
	})
}

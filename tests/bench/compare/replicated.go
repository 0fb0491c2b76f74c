package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// replicatedPartitions gives each node four partitions to lead.
const replicatedPartitions = 12

// replicatedLoad produces to a cluster with acks=all and measures the time to each acknowledgment.
type replicatedLoad struct {
	size      int // bytes per record value
	perSecond int // 0 sends as fast as the client can
	linger    time.Duration
	buffered  int          // records that the client holds before Produce blocks
	stop      *atomic.Bool // if not nil, ends send early
}

// run measures n records.
func (l replicatedLoad) run(ctx context.Context, b *testbed, n int) (result, error) {
	topic, opts, err := b.cluster.producer(ctx, replicatedPartitions)
	if err != nil {
		return result{}, err
	}
	cl, err := kgo.NewClient(append(opts, kgo.ProducerLinger(l.linger),
		kgo.MaxBufferedRecords(l.buffered), kgo.RecordDeliveryTimeout(settleTimeout))...)
	if err != nil {
		return result{}, err
	}
	defer cl.Close()
	if err := produceToAll(ctx, cl, replicatedPartitions); err != nil {
		return result{}, err
	}
	if err := b.begin(); err != nil {
		return result{}, err
	}
	h, err := l.send(ctx, cl, n)
	if err := errors.Join(err, b.end()); err != nil {
		return result{}, err
	}
	r := result{work: float64(n) * float64(l.size) / 1e9, unit: "GB", extra: figures{
		p50: h.millis(.5), p99: h.millis(.99), p999: h.millis(.999), maxLatency: h.millis(1),
	}}
	return r, b.deleteTopic(ctx, topic)
}

// send produces n records. At a fixed rate, a record's latency starts when it is due, so a stall
// counts for every record that it delays, including those that the client could not yet accept.
func (l replicatedLoad) send(ctx context.Context, cl *kgo.Client, n int) (*histogram, error) {
	h := new(histogram)
	list := values(l.size)
	var firstErr error
	promise := func(r *kgo.Record, err error) { // the client calls promises one at a time
		firstErr = cmp.Or(firstErr, err)
		h.add(time.Since(r.Context.Value(dueKey{}).(time.Time)))
	}
	sent := 0
	produce := func(due time.Time, count int) {
		stamped := context.WithValue(ctx, dueKey{}, due)
		for range count {
			partition := int32(sent % replicatedPartitions)
			value := list[sent%len(list)]
			cl.Produce(stamped, &kgo.Record{Partition: partition, Value: value}, promise)
			sent++
		}
	}
	const bulkGroup = 16 // records that share a clock reading
	start := time.Now()
	for tick := 1; sent < n && ctx.Err() == nil; tick++ {
		if l.stop != nil && l.stop.Load() {
			break
		}
		if l.perSecond == 0 {
			produce(time.Now(), min(bulkGroup, n-sent))
			continue
		}
		due := start.Add(time.Duration(tick) * time.Millisecond)
		sleepUntil(due)
		produce(due, min(tick*l.perSecond/1000, n)-sent)
	}
	if err := cmp.Or(cl.Flush(ctx), ctx.Err()); err != nil {
		return nil, err
	}
	return h, firstErr
}

// sleepUntil waits in the kernel. Go's timers fire up to 1 ms late, which would count as latency.
func sleepUntil(t time.Time) {
	for wait := time.Until(t); wait > 0; wait = time.Until(t) {
		timeout := unix.NsecToTimeval(wait.Nanoseconds())
		unix.Select(0, nil, nil, nil, &timeout)
	}
}

// dueKey is the context key of the time at which a record was due.
type dueKey struct{}

// produceToAll blocks until each partition has acknowledged a new record.
func produceToAll(ctx context.Context, cl *kgo.Client, partitions int) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	value := values(100)[0]
	records := make([]*kgo.Record, partitions)
	for p := range records {
		records[p] = &kgo.Record{Partition: int32(p), Value: value}
	}
	// An idempotent producer ignores the context of a record that it has sent once.
	defer context.AfterFunc(ctx, cl.Close)()
	return cl.ProduceSync(ctx, records...).FirstErr()
}

// histogram counts latencies from 1 µs to hours in buckets that are 1% wide.
type histogram struct {
	counts [2400]int64
	total  int64
}

const bucketGrowth = 1.01

func (h *histogram) add(d time.Duration) {
	bucket := math.Ceil(math.Log(max(d.Seconds()*1e6, 1)) / math.Log(bucketGrowth))
	h.counts[min(int(bucket), len(h.counts)-1)]++
	h.total++
}

func (h *histogram) merge(other *histogram) {
	for i, n := range other.counts {
		h.counts[i] += n
	}
	h.total += other.total
}

// millis returns the upper bound of the bucket that holds the quantile q.
func (h *histogram) millis(q float64) float64 {
	left := int64(math.Ceil(q * float64(h.total)))
	bucket := 0
	for left -= h.counts[0]; left > 0; left -= h.counts[bucket] {
		bucket++
	}
	return math.Pow(bucketGrowth, float64(bucket)) / 1e3
}

// smallBatches is the goal of the loads at a fixed rate.
var smallBatches = goal{figure: cpuCost, max: .3}

func replicatedLoads() []load {
	goals := []goal{{figure: cpuCost, max: .4}, {figure: p99, max: .5}}
	bulk := replicatedLoad{size: 1 << 10, linger: 5 * time.Millisecond, buffered: 10_000}
	paced := replicatedLoad{size: 1 << 10, perSecond: 10_000, buffered: 100_000}
	return []load{
		{
			name: "produce/bulk", about: "512 MiB of 1 KiB records, unthrottled, linger 5 ms",
			goals: goals, run: func(ctx context.Context, b *testbed) (result, error) {
				return bulk.run(ctx, b, b.scaled(512<<10))
			},
		}, {
			name: "produce/paced", about: "1 KiB records, 10,000/s for 4 s, no linger",
			goals: []goal{smallBatches, goals[1]},
			run: func(ctx context.Context, b *testbed) (result, error) {
				return paced.run(ctx, b, b.scaled(4*paced.perSecond))
			},
		},
	}
}

// steadyLoad runs long enough to meet the file system's write-back and journal commits. The rounds
// of its warm-up are short.
func steadyLoad(length time.Duration, size int) load {
	l := replicatedLoad{size: size, perSecond: 50_000, buffered: 500_000}
	n := max(int(length.Seconds()*float64(l.perSecond)), 1)
	return load{
		name: "steady", about: fmt.Sprintf("%d B records, 50,000/s for %v", size, length),
		goals: []goal{smallBatches, {figure: p99, max: .2}},
		run: func(ctx context.Context, b *testbed) (result, error) {
			if b.warming {
				return l.run(ctx, b, min(n, 5*l.perSecond))
			}
			return l.run(ctx, b, n)
		},
	}
}

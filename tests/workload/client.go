package workload

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Wait blocks for d or until ctx is done.
func Wait(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// Brokers holds the bootstrap addresses.
type Brokers []string

func (b Brokers) clientOptions() []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(b...),
		kgo.AlwaysRetryEOF(), // a kill may hit the first request of a connection
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0),
		kgo.DialTimeout(2 * time.Second),
		kgo.FetchMaxWait(250 * time.Millisecond),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	}
}

// NewClient returns a read_committed client that retries quickly and partitions manually.
func (b Brokers) NewClient(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(b.clientOptions(), opts...)...)
	if err != nil {
		panic(err) // invalid options
	}
	return cl
}

// ReadTopic returns the committed records of a topic. Once all transactions have ended, each
// partition ends with a marker or a visible record, so the reader can detect the end.
func (b Brokers) ReadTopic(ctx context.Context, topic string) (map[int32][]*kgo.Record, error) {
	return b.readTopic(ctx, topic)
}

func (b Brokers) readTopic(
	ctx context.Context, topic string, opts ...kgo.Opt,
) (map[int32][]*kgo.Record, error) {
	cl := b.NewClient(opts...)
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListCommittedOffsets(ctx, topic)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		return nil, err
	}
	from := map[int32]kgo.Offset{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			from[o.Partition] = kgo.NewOffset().At(0)
		}
	})
	got := map[int32][]*kgo.Record{}
	if len(from) == 0 {
		return got, nil
	}
	reader := b.NewClient(append(opts, kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}))...)
	defer reader.Close()
	// While transactions are open, the last offset below the LSO may be an aborted record. The
	// client never returns it, so the read needs a timeout.
	for len(from) > 0 {
		pollCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
		fs := reader.PollFetches(pollCtx)
		expired := pollCtx.Err() != nil
		cancel()
		if expired {
			return got, ctx.Err()
		}
		if errs := fs.Errors(); len(errs) > 0 {
			return nil, errs[0].Err
		}
		fs.EachRecord(func(r *kgo.Record) {
			end := ends[topic][r.Partition].Offset
			if r.Offset < end && !r.Attrs.IsControl() {
				got[r.Partition] = append(got[r.Partition], r)
			}
			if r.Offset >= end-1 {
				delete(from, r.Partition)
			}
		})
	}
	return got, nil
}

func (l *Load) newClient(opts ...kgo.Opt) *kgo.Client {
	return l.Brokers.NewClient(append(opts, l.Login...)...)
}

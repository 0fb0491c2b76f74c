package kafka

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/topology/internal/lane"
)

const (
	// transactionTimeout bounds a transaction, at the broker and in the client.
	transactionTimeout = 20 * time.Second

	// stopGrace is how long a commit may continue after its context is canceled.
	stopGrace = 2 * time.Second

	// windowRecords is the number of records that the client holds at once. A kgo.Record is much
	// larger than a typical message, so a large transaction is sent in parts. It must be a power
	// of two, like the capacities of sharedRecords.
	windowRecords = 8 << 10

	// MaxDeadLetterBytes leaves room for headers on an input record of any usual size.
	MaxDeadLetterBytes = 16 << 20

	defaultBatchBytes = 1 << 20 // within a broker's default message.max.bytes
)

// Transport implements [lane.Transport].
type Transport struct {
	*Reader
	config  Config
	owner   string
	stage   *lane.Stage
	streams map[string]int32 // topics with a fixed partition count
	outputs map[string]bool  // topics that prepareOutput has seen
}

// NewTransport returns the transport for one session of a lane. Its claim names the instance, or
// else the host and the process.
func (c Config) NewTransport(
	plan *lane.Plan, stage *lane.Stage, partition int32, instance string,
) (*Transport, error) {
	batchBytes := kgo.ProducerBatchMaxBytesFn(func(topic string) int32 {
		if topic != "" && topic == stage.DeadLetterTopic {
			return MaxDeadLetterBytes
		}
		return defaultBatchBytes
	})
	reader, err := append(Config{batchBytes}, c...).NewReader(partition,
		kgo.TransactionalID(fmt.Sprintf("%s-%d", stage.Log, partition)),
		kgo.TransactionTimeout(transactionTimeout),
		kgo.RecordPartitioner(kgo.BasicConsistentPartitioner(partitioner)),
		kgo.ManualFlushing(),
		kgo.MaxBufferedRecords(windowRecords),
	)
	host, _ := os.Hostname()
	return &Transport{
		Reader: reader, config: c, owner: cmp.Or(instance, fmt.Sprintf("%s:%d", host, os.Getpid())),
		stage: stage, streams: plan.Streams, outputs: map[string]bool{},
	}, err
}

func (t *Transport) Claim(ctx context.Context) (lane.Claim, error) {
	topics, err := t.Describe(ctx, t.stage.Log, t.stage.Input)
	if err != nil {
		return lane.Claim{}, err
	}
	for _, name := range []string{t.stage.Log, t.stage.Input} {
		if topics[name].Partitions <= t.partition {
			return lane.Claim{}, fmt.Errorf("topic %s has no partition %d", name, t.partition)
		}
	}
	var out lane.Outbox
	out.Add(lane.Route{Topic: t.stage.Log, Partition: t.partition}, lane.Meta{},
		[]byte(lane.ClaimKey), []byte(t.owner))
	input := topics[t.stage.Input]
	claim := lane.Claim{
		LogID: topics[t.stage.Log].ID, InputID: input.ID, ClusterID: input.ClusterID,
		Lanes: input.Partitions, NowMillis: time.Now().UnixMilli(),
	}
	claim.Offset, err = t.Commit(ctx, &out)
	return claim, err
}

func (t *Transport) ReadLog(ctx context.Context, from int64) (lane.Chunk, error) {
	return t.ReadTable(ctx, t.stage.Log, from)
}

func (t *Transport) ReadInput(ctx context.Context, from int64, limit int) (lane.Chunk, error) {
	return t.Read(ctx, t.stage.Input, from, limit)
}

// Commit outlives ctx by up to stopGrace, because an abandoned transaction blocks the readers of
// its partitions until the next claim.
func (t *Transport) Commit(ctx context.Context, out *lane.Outbox) (last int64, err error) {
	defer sharedBudget.Reserve(ctx, min(out.Len(), windowRecords))()

	// Only Close interrupts every call of the client.
	deadline := time.AfterFunc(transactionTimeout, t.Close)
	defer deadline.Stop()
	defer context.AfterFunc(ctx, func() { deadline.Reset(stopGrace) })()

	if err := t.client.BeginTransaction(); err != nil {
		return 0, Classify(err)
	}
	ctx = t.client.Context()
	id, epoch, err := t.client.ProducerID(ctx)
	if err != nil {
		return 0, Classify(err)
	}
	last, err = t.produce(ctx, out)
	if err != nil {
		err = Classify(err)
		if lane.IsFatal(err) {
			t.client.EndTransaction(ctx, kgo.TryAbort) // no claim will follow
		}
		return 0, err
	}
	if last < out.MinLast {
		return 0, fmt.Errorf("topic %s has gone back: it ends at offset %d", t.stage.Log, last)
	}
	// If retention has emptied a partition, franz-go 1.22 answers an abort with a new epoch, and
	// would commit only the records that were not acknowledged before.
	if i, e, err := t.client.ProducerID(ctx); err != nil || i != id || e != epoch {
		return 0, Classify(cmp.Or(err, error(kerr.InvalidProducerEpoch)))
	}
	return last, Classify(t.client.EndTransaction(ctx, kgo.TryCommit))
}

func (t *Transport) produce(ctx context.Context, out *lane.Outbox) (last int64, err error) {
	// Leave room for a broadcast, which is one message and many records.
	window := sharedRecords.GetRecords(min(out.Len()+32, windowRecords))
	now := time.Now()
	counts := map[string]int32{}
	var topic string
	for m := range out.All {
		if m.Topic != topic {
			topic = m.Topic
			if err := t.prepareOutput(ctx, topic); err != nil {
				return 0, err
			}
		}
		first := m.Partition
		end := m.Partition + 1
		if m.Partition == lane.AllPartitions {
			first = 0
			end, err = t.partitionCount(ctx, m.Topic, counts)
			if err != nil {
				return 0, err
			}
		}
		for partition := first; partition < end; partition++ {
			if len(window) == cap(window) {
				if _, err := t.flush(ctx, window); err != nil {
					return 0, err
				}
				window = window[:0]
			}
			window = window[:len(window)+1]
			fillRecord(&window[len(window)-1], m, partition, now)
		}
	}
	last, err = t.flush(ctx, window)
	if err == nil {
		clear(window[:cap(window)])
		sharedRecords.PutRecords(window)
	}
	return last, err
}

// prepareOutput lets the broker create a topic outside the topology. kgo.AllowAutoTopicCreation
// would also bring back a deleted input or lane log, with the broker's defaults.
func (t *Transport) prepareOutput(ctx context.Context, topic string) error {
	seen := t.outputs[topic]
	t.outputs[topic] = true
	if s := t.stage; seen || t.streams[topic] > 0 ||
		topic == s.Log || topic == s.Input || topic == s.DeadLetterTopic {
		return nil
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	req.AllowAutoTopicCreation = true
	_, err := req.RequestWith(ctx, t.client)
	return err
}

// partitionCount returns the partition count of a topic, and caches it in counts.
func (t *Transport) partitionCount(
	ctx context.Context, topic string, counts map[string]int32,
) (int32, error) {
	if n := cmp.Or(t.streams[topic], counts[topic]); n > 0 {
		return n, nil
	}
	topics, err := t.Describe(ctx, topic)
	counts[topic] = topics[topic].Partitions
	if err == nil && counts[topic] == 0 {
		err = fmt.Errorf("cannot broadcast to topic %s, which does not exist; create it", topic)
	}
	return counts[topic], err
}

// fillRecord overwrites every field of r that the client sends.
func fillRecord(r *kgo.Record, m lane.Message, partition int32, now time.Time) {
	r.Topic = m.Topic
	r.Partition = partition
	r.Key = m.Key
	r.Value = m.Value
	r.Timestamp = now
	r.Headers = nil
	r.Context = nil
	if !m.Time.IsZero() {
		r.Timestamp = m.Time
	}
	if m.Headers == "" {
		return
	}
	for key, value := range m.Headers.All {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: key, Value: value})
	}
}

// flush writes the records and returns the offset of the last. If it succeeds, the client no longer
// uses them.
func (t *Transport) flush(ctx context.Context, records []kgo.Record) (last int64, err error) {
	// The client calls promises one at a time, and Flush waits for those of accepted records only.
	remaining := len(records)
	done := make(chan struct{})
	var failure error
	promise := func(r *kgo.Record, err error) {
		if err != nil && failure == nil {
			failure = fmt.Errorf("topic %s, key %.40q: %w", r.Topic, r.Key, err)
		}
		remaining--
		if remaining == 0 {
			close(done)
		}
	}
	for i := range records {
		t.client.Produce(context.Background(), &records[i], promise)
	}
	// Flush misses the partitions that the client is just storing; see Commit.
	defer time.AfterFunc(100*time.Millisecond, func() { t.client.Flush(ctx) }).Stop()
	if err := t.client.Flush(ctx); err != nil {
		return 0, err
	}
	<-done
	return records[len(records)-1].Offset, failure
}

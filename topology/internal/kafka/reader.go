package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/topology/internal/lane"
)

// TableReadLimit is the number of lane log records that are read and applied at once.
const TableReadLimit = 10_000

const (
	minFetchBytes       = 64 << 10
	recordOverheadBytes = 7 // on the wire, at least
)

// A Reader reads the committed records of one partition number, in one topic at a time.
type Reader struct {
	client        *kgo.Client
	close         func()
	partition     int32
	maxFetchBytes int

	topic string // being consumed, or ""
	next  int64
}

// NewReader returns a reader with a client of its own.
func (c Config) NewReader(partition int32, more ...kgo.Opt) (*Reader, error) {
	client, err := c.NewClient(append(more,
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.KeepControlRecords(),
		kgo.WithPools(&sharedRecords),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.DisableFetchSessions(), // the broker has few, and one partition gains nothing
	)...)
	if err != nil {
		return nil, err
	}
	// Recycle would return decompressed bytes to a second pool while batches still use them.
	if len(client.OptValue(kgo.WithPools).([]kgo.Pool)) > 1 {
		client.Close()
		return nil, lane.Fatalf("remove kgo.WithPools from Options.Client: lanes have their own")
	}
	r := &Reader{
		client: client, close: sync.OnceFunc(client.Close), partition: partition,
		maxFetchBytes: int(client.OptValue(kgo.FetchMaxPartitionBytes).(int32)),
	}
	r.setFetchBytes(minFetchBytes)
	return r, nil
}

// Close ends all calls in progress. It may be called more than once.
func (r *Reader) Close() { r.close() }

// ExplainClosed returns the reason for err, which ended a session that its owner did not stop. The
// client of such a session is closed only by the deadline of [Transport.Commit]. That fails the
// commit and a concurrent read, in either order.
func ExplainClosed(err error) error {
	if !errors.Is(err, kgo.ErrClientClosed) && !errors.Is(err, context.Canceled) {
		return err
	}
	return fmt.Errorf("a commit timed out after %v, and the next claim settles its outcome: a "+
		"broker is down or slow, or this process was paused; if it recurs, check the brokers or "+
		"lower Options.Records", transactionTimeout)
}

// ReadTable is like Read for a compacted topic. Offset 0 is the start of the partition.
func (r *Reader) ReadTable(ctx context.Context, topic string, from int64) (lane.Chunk, error) {
	if from == 0 {
		from = lane.Oldest
	}
	return r.Read(ctx, topic, from, TableReadLimit)
}

// Read blocks until it can return up to limit records. The offset may be lane.Oldest.
func (r *Reader) Read(
	ctx context.Context, topic string, from int64, limit int,
) (lane.Chunk, error) {
	if topic != r.topic || from != r.next {
		if err := r.seek(ctx, topic, from); err != nil {
			return lane.Chunk{}, err
		}
	}
	chunk := lane.Chunk{Next: from, Records: lane.NewRecords()}
	for chunk.Next == from {
		fetches := r.client.PollRecords(ctx, limit)
		err := fetches.Err()
		if errors.Is(err, kerr.OffsetOutOfRange) {
			return chunk, lane.ErrOutOfRange
		}
		if err != nil {
			return chunk, Classify(err)
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if p.Topic != topic || len(p.Records) == 0 {
				return
			}
			// The client may have moved its first offset into range, after the check in seek.
			if from >= 0 && from < min(p.LogStartOffset, p.Records[0].Offset) {
				err = lane.ErrOutOfRange
			}
			appendFetched(&chunk, &p.FetchPartition)
		})
		if err != nil {
			return lane.Chunk{}, err
		}
	}
	r.next = chunk.Next
	r.fitFetches(chunk.Records, limit)
	return chunk, nil
}

// fitFetches sizes later fetches for about limit records like those in sample. The client decodes a
// whole fetch at once, which multiplies the size of small records by more than ten.
func (r *Reader) fitFetches(sample []lane.Record, limit int) {
	size := 0
	for i := range sample {
		size += len(sample[i].Key) + len(sample[i].Value) + recordOverheadBytes
	}
	if size > 0 {
		r.setFetchBytes(size / len(sample) * limit)
	}
}

func (r *Reader) setFetchBytes(n int) {
	bounded := int32(min(max(n, minFetchBytes), r.maxFetchBytes))
	r.client.UpdateFetchMaxBytes(bounded, bounded)
}

func appendFetched(chunk *lane.Chunk, p *kgo.FetchPartition) {
	chunk.Records = slices.Grow(chunk.Records, len(p.Records))
	chunk.End = p.LastStableOffset
	for _, r := range p.Records {
		chunk.Next = r.Offset + 1
		if !r.Attrs.IsControl() {
			chunk.Records = append(chunk.Records, lane.Record{
				Key: r.Key, Value: r.Value, Offset: r.Offset, TimeMillis: r.Timestamp.UnixMilli(),
				Headers: pack(r.Headers), Epoch: r.LeaderEpoch,
			})
		}
		r.Recycle() // keys and values are not pooled
	}
}

func pack(headers []kgo.RecordHeader) lane.Headers {
	if len(headers) == 0 {
		return ""
	}
	packed := make([]byte, 0, 128)
	for _, h := range headers {
		packed = lane.AppendHeader(packed, h.Key, h.Value)
	}
	return lane.Headers(packed)
}

func (r *Reader) seek(ctx context.Context, topic string, from int64) error {
	if r.topic != "" {
		// The client has a cursor for each of its partitions.
		r.client.PurgeTopicsFromConsuming(r.topic)
		r.topic = ""
	}
	offset := kgo.NoResetOffset().AtStart()
	if from >= 0 {
		// The client may move a first offset into range without an error.
		start, end, err := r.Bounds(ctx, topic)
		if err != nil {
			return err
		}
		if from < start || from > end {
			return fmt.Errorf("%w: the partition spans %d to %d", lane.ErrOutOfRange, start, end)
		}
		offset = offset.At(from)
	}
	r.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{topic: {r.partition: offset}})
	r.topic = topic
	r.next = from
	return nil
}

// Describe returns the current metadata of the named topics.
func (r *Reader) Describe(ctx context.Context, names ...string) (map[string]Topic, error) {
	return Describe(ctx, r.client, names...)
}

// Bounds returns the log start offset and the high watermark.
func (r *Reader) Bounds(ctx context.Context, topic string) (start, end int64, err error) {
	start, err = r.listOffset(ctx, topic, earliest, uncommitted)
	if err == nil {
		end, err = r.listOffset(ctx, topic, latest, uncommitted)
	}
	return start, end, err
}

// StableEnd returns the last stable offset.
func (r *Reader) StableEnd(ctx context.Context, topic string) (int64, error) {
	return r.listOffset(ctx, topic, latest, committed)
}

func (r *Reader) listOffset(
	ctx context.Context, topic string, timestamp int64, isolation int8,
) (int64, error) {
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Partition = r.partition
	partition.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = isolation
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, partition)
	resp, err := req.RequestWith(ctx, r.client)
	if err != nil {
		return 0, Classify(err)
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, fmt.Errorf("topic %s is missing from the ListOffsets response", topic)
	}
	found := resp.Topics[0].Partitions[0]
	return found.Offset, topicError(topic, found.ErrorCode, nil)
}

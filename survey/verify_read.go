package survey

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/request"
	"oncelog/internal/sleep"
	"oncelog/protocol"
)

const (
	verifyFetchBytes = 1 << 20
	// verifyRecordBytes is above the largest request that a broker accepts by default.
	verifyRecordBytes = 128 << 20
)

// served is what a replica has at an offset. The zero value is no record.
type served struct {
	state  recordState
	offset int64
	digest uint64 // of a present or deleted record
}

type recordState int8

const (
	absent recordState = iota
	present
	deleted // a tombstone
	aborted
	damaged // its batch cannot be read
)

func (s served) asRecord() string {
	switch s.state {
	case absent:
		return "missing"
	case aborted:
		return "aborted"
	case damaged:
		return "damaged"
	}
	return fmt.Sprintf("committed (%08x)", uint32(s.digest))
}

func (s served) asValue() string {
	switch s.state {
	case absent:
		return "no value"
	case damaged:
		return fmt.Sprint("a damaged batch at offset ", s.offset)
	}
	return fmt.Sprintf("the value of offset %d (%08x)", s.offset, uint32(s.digest))
}

// hashSeed is random, so that no record can be made to collide with another.
var hashSeed = maphash.MakeSeed()

// hashKey identifies a key. A damaged batch has none, and is identified by its offset.
func hashKey(key []byte, s served) uint64 {
	if s.state == damaged {
		return maphash.Comparable(hashSeed, s.offset)
	}
	return maphash.Bytes(hashSeed, key)
}

func digestOf(r *protocol.Record, timestamp int64) uint64 {
	sum := uint64(timestamp)
	add := func(b []byte) {
		sum = maphash.Comparable(hashSeed, [2]uint64{sum, maphash.Bytes(hashSeed, b)})
	}
	add(r.Key)
	add(r.Value)
	for _, h := range r.Headers {
		add([]byte(h.Key))
		add(h.Value)
	}
	return sum
}

// A replicaReader reads from given replicas as a read_committed consumer, within a rate.
type replicaReader struct {
	cluster Cluster
	rate    int64     // bytes per second, or 0
	next    time.Time // of the next fetch
	bytes   int64
}

// bounds are the log start offset, the last stable offset and the high watermark of a replica.
type bounds struct{ start, stable, committed int64 }

// highWatermark gets the offset from the leader, as a consumer. Every in-sync replica has that
// offset.
func (r *replicaReader) highWatermark(
	ctx context.Context, leader int32, p TopicPartition,
) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	row := kmsg.NewListOffsetsRequestTopicPartition()
	row.Partition = p.Partition
	row.Timestamp = -1
	req := kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1}
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: p.Topic}}
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, row)
	resp, err := req.RequestWith(ctx, At(r.cluster, leader))
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, atNode(leader, cmp.Or(err, errIncomplete))
	}
	latest := resp.Topics[0].Partitions[0]
	return latest.Offset, atNode(leader, CodeError(latest.ErrorCode, nil))
}

// bounds fetches at the leader's high watermark, because a follower rejects ListOffsets.
func (c *comparison) bounds(ctx context.Context, node int32) (bounds, error) {
	offset, err := c.reader.highWatermark(ctx, c.leader, c.TopicPartition)
	if err != nil {
		return bounds{}, err
	}
	got, err := c.reader.fetch(ctx, node, c.TopicPartition, offset, 0)
	return bounds{got.LogStartOffset, got.LastStableOffset, got.HighWatermark}, err
}

func atNode(node int32, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("node %d: %w", node, err)
}

func (r *replicaReader) fetch(
	ctx context.Context, node int32, p TopicPartition, offset int64, maxBytes int32,
) (got kmsg.FetchResponseTopicPartition, err error) {
	req := request.Fetch(math.MaxInt32, true)
	request.AddPartition(req, p.Topic, p.Partition, offset, maxBytes)
	for {
		sleep.For(ctx, time.Until(r.next))
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, 2*NodeTimeout)
		resp, err := req.RequestWith(limited, At(r.cluster, node))
		cancel()
		if err == nil {
			err = CodeError(resp.ErrorCode, nil)
		}
		if err != nil {
			return got, atNode(node, err)
		}
		r.next = time.Now().Add(time.Duration(resp.ThrottleMillis) * time.Millisecond)
		if len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
			got = resp.Topics[0].Partitions[0]
			n := int64(len(got.RecordBatches))
			r.bytes += n
			if r.rate > 0 && resp.ThrottleMillis == 0 {
				r.next = began.Add(time.Duration(n) * time.Second / time.Duration(r.rate))
			}
			return got, atNode(node, CodeError(got.ErrorCode, nil))
		}
		if resp.ThrottleMillis == 0 { // else a quota has emptied the response
			return got, atNode(node, errIncomplete)
		}
	}
}

// scan calls visit for each record of a replica in [from, to), which must be stable. It ends at a
// batch whose length is damaged.
func (r *replicaReader) scan(
	ctx context.Context, node int32, p TopicPartition, from, to int64,
	visit func(key []byte, s served) error,
) error {
	for from < to {
		got, err := r.fetch(ctx, node, p, from, verifyFetchBytes)
		if err != nil || len(got.RecordBatches) == 0 { // compaction has left a gap
			return err
		}
		aborts := newAbortFilter(got.AbortedTransactions)
		began := from
		for rest := got.RecordBatches; from < to; {
			var b protocol.Batch
			b, rest, err = protocol.SplitBatch(rest)
			if err != nil {
				break
			}
			h := b.Header()
			if h.BaseOffset >= to {
				return nil
			}
			if err := scanBatch(b, aborts.covers(&h), from, to, visit); err != nil {
				return err
			}
			from = max(from, h.LastOffset()+1)
		}
		if from == began {
			return visit(nil, served{state: damaged, offset: from})
		}
	}
	return nil
}

func scanBatch(
	b protocol.Batch, isAborted bool, from, to int64, visit func([]byte, served) error,
) error {
	h := b.Header()
	if b.CheckCRC() != nil {
		return visit(nil, served{state: damaged, offset: max(from, h.BaseOffset)})
	}
	if h.Control() {
		return nil
	}
	records := b.Records(verifyRecordBytes)
	defer records.Close()
	for records.Next() {
		r := records.Record()
		s := served{state: aborted, offset: h.BaseOffset + int64(r.OffsetDelta)}
		if s.offset < from || s.offset >= to {
			continue
		}
		if !isAborted {
			s.state = present
			s.digest = digestOf(&r, h.Timestamp(r.TimestampDelta))
			if r.Value == nil {
				s.state = deleted
			}
		}
		if err := visit(r.Key, s); err != nil {
			return err
		}
	}
	return records.Err()
}

package tools

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const readerFetchBytes = 1 << 20

// storedRecord is a record of a partition. It owns its bytes.
type storedRecord struct {
	protocol.Record
	offset, timestamp int64
}

// header returns the value of the last header with the key, or "".
func (r *storedRecord) header(key string) string {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == key {
			return string(h.Value)
		}
	}
	return ""
}

// logReader reads one partition for an administrative command. It keeps the latest fetch.
type logReader struct {
	client    *client
	partition partition
	isolation int8

	from, to int64 // the offsets that records covers
	records  []storedRecord
}

// scan visits the records from the first retained offset at or after from, up to end.
func (r *logReader) scan(
	ctx context.Context, from, end int64, visit func(*storedRecord) error,
) error {
	for ; from < end; from = r.to {
		if err := r.load(ctx, from); err != nil {
			return err
		}
		for i := range r.records {
			if rec := &r.records[i]; rec.offset >= from && rec.offset < end {
				if err := visit(rec); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// at returns the record at an offset, or nil if the log no longer has it.
func (r *logReader) at(ctx context.Context, offset int64) (*storedRecord, error) {
	if err := r.load(ctx, offset); err != nil {
		return nil, err
	}
	i, found := slices.BinarySearchFunc(r.records, offset,
		func(rec storedRecord, offset int64) int { return cmp.Compare(rec.offset, offset) })
	if !found {
		return nil, nil
	}
	return &r.records[i], nil
}

// load makes records cover offset. It waits while an open transaction hides that offset.
func (r *logReader) load(ctx context.Context, offset int64) error {
	if offset >= r.from && offset < r.to {
		return nil
	}
	err := r.client.atLeader(ctx, r.partition, func(leader endpoint) error {
		r.from, r.to, r.records = offset, offset, nil
		return r.fetch(ctx, leader)
	})
	if err != nil {
		r.to = r.from
		return fmt.Errorf("reading %s: %w", r.partition, err)
	}
	return nil
}

func (r *logReader) fetch(ctx context.Context, leader endpoint) error {
	req, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset = r.partition.index, r.from
	req.IsolationLevel, req.MaxBytes, part.PartitionMaxBytes =
		r.isolation, readerFetchBytes, readerFetchBytes
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: r.partition.topic, Partitions: []kmsg.FetchRequestTopicPartition{part}},
	}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil || len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return cmp.Or(err, errIncomplete)
	}
	data := resp.Topics[0].Partitions[0]
	if data.ErrorCode == kerr.OffsetOutOfRange.Code {
		starts, err := r.client.listOffsets(ctx, []partition{r.partition}, earliest, r.isolation)
		r.to = max(r.from+1, starts[r.partition])
		return err
	}
	if err := codeError(data.ErrorCode, nil); err != nil {
		return err
	}
	err = eachBatch(data.RecordBatches, data.AbortedTransactions,
		func(batch protocol.Batch, visible bool) (err error) {
			if r.to = max(r.to, batch.Header().LastOffset()+1); visible {
				r.records, err = appendRecords(r.records, batch)
			}
			return err
		})
	if err != nil || r.to > r.from {
		return err
	}
	// An open transaction, or a new leader's high watermark, may hide an offset for a while.
	if r.from >= data.LastStableOffset {
		if end, err := r.client.logEnd(ctx, r.partition, readUncommitted); err != nil {
			return err
		} else if r.from < end {
			return failure{"a transaction is open", kerr.OffsetNotAvailable}
		}
	}
	r.to++ // nothing is stored at the offset
	return nil
}

func appendRecords(dst []storedRecord, batch protocol.Batch) ([]storedRecord, error) {
	h, records := batch.Header(), batch.Records(maxRecordBytes)
	defer records.Close()
	for records.Next() {
		rec := records.Record()
		rec.Key, rec.Value = bytes.Clone(rec.Key), bytes.Clone(rec.Value)
		rec.Headers = mapSlice(rec.Headers, func(h protocol.Header) protocol.Header {
			return protocol.Header{Key: h.Key, Value: bytes.Clone(h.Value)}
		})
		dst = append(dst, storedRecord{
			rec, h.BaseOffset + int64(rec.OffsetDelta), h.Timestamp(rec.TimestampDelta),
		})
	}
	return dst, records.Err()
}

// atLeader runs op against the leader of p, which it looks up again after each transient error.
func (c *client) atLeader(ctx context.Context, p partition, op func(leader endpoint) error) error {
	return c.retry(ctx, func() error {
		if c.leader(p) == "" {
			meta, err := c.metadata(ctx, namedTopics(p.topic))
			if err != nil {
				return err
			}
			if t := meta.Topics[0]; t.ErrorCode != 0 {
				return codeError(t.ErrorCode, nil)
			} else if int(p.index) >= len(t.Partitions) {
				return codeError(kerr.UnknownTopicOrPartition.Code, nil)
			} else if c.leader(p) == "" {
				return kerr.LeaderNotAvailable
			}
		}
		err := op(c.at(c.leader(p)))
		if isTransient(err) {
			delete(c.leaders, p)
		}
		return err
	})
}

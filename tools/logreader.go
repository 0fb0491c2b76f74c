package tools

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const readerFetchBytes = 1 << 20

// header returns the value of the last header of r with the key, or "".
func header(r *kgo.Record, key string) string {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == key {
			return string(h.Value)
		}
	}
	return ""
}

// logReader reads records at given offsets of one partition, which a consumer cannot do: it could
// not tell a missing record from a late one. It keeps the latest fetch.
type logReader struct {
	client    *client
	partition partition
	isolation int8

	from, to int64 // the offsets that records covers
	records  []*kgo.Record
}

// scan visits the records from the first retained offset at or after from, up to end.
func (r *logReader) scan(
	ctx context.Context, from, end int64, visit func(*kgo.Record) error,
) error {
	for ; from < end; from = r.to {
		if err := r.load(ctx, from); err != nil {
			return err
		}
		for _, rec := range r.records {
			if rec.Offset >= from && rec.Offset < end {
				if err := visit(rec); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// at returns the record at an offset, or nil if the log no longer has it.
func (r *logReader) at(ctx context.Context, offset int64) (*kgo.Record, error) {
	if err := r.load(ctx, offset); err != nil {
		return nil, err
	}
	i, found := slices.BinarySearchFunc(r.records, offset,
		func(rec *kgo.Record, offset int64) int { return cmp.Compare(rec.Offset, offset) })
	if !found {
		return nil, nil
	}
	return r.records[i], nil
}

// load makes records cover offset. It waits while an open transaction hides that offset.
func (r *logReader) load(ctx context.Context, offset int64) error {
	if offset >= r.from && offset < r.to {
		return nil
	}
	err := r.client.atLeader(ctx, r.partition, func(leader endpoint) error {
		r.from = offset
		r.to = offset
		r.records = nil
		return r.fetch(ctx, leader)
	})
	if err != nil {
		r.to = r.from
		return fmt.Errorf("reading %s: %w", r.partition, err)
	}
	return nil
}

func (r *logReader) fetch(ctx context.Context, leader endpoint) error {
	req := kmsg.NewPtrFetchRequest()
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition = r.partition.Partition
	part.FetchOffset = r.from
	req.IsolationLevel = r.isolation
	req.MaxBytes = readerFetchBytes
	part.PartitionMaxBytes = readerFetchBytes
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: r.partition.Topic, Partitions: []kmsg.FetchRequestTopicPartition{part}},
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
	if r.client.pipes != nil {
		if err := limitFetch(&data); err != nil {
			return err
		}
	}
	decoded, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		Offset: r.from, IsolationLevel: isolationLevel(r.isolation),
	}, &data, kgo.DefaultDecompressor(), nil)
	r.records = decoded.Records
	r.to = next
	if decoded.Err != nil || r.to > r.from {
		return decoded.Err
	}
	// An open transaction, or a new leader's high watermark, may hide an offset for a while.
	if r.from >= data.LastStableOffset {
		end, err := r.client.logEnd(ctx, r.partition, readUncommitted)
		if err != nil {
			return err
		}
		if r.from < end {
			return failure{"a transaction is open", kerr.OffsetNotAvailable}
		}
	}
	r.to++ // nothing is stored at the offset
	return nil
}

// atLeader runs op against the leader of p, which it looks up again after each transient error.
func (c *client) atLeader(ctx context.Context, p partition, op func(leader endpoint) error) error {
	return c.retry(ctx, func() error {
		if c.leader(p) == "" {
			meta, err := c.metadata(ctx, namedTopics(p.Topic))
			if err != nil {
				return err
			}
			t := meta.Topics[0]
			if t.ErrorCode != 0 {
				return codeError(t.ErrorCode, nil)
			}
			if int(p.Partition) >= len(t.Partitions) {
				return codeError(kerr.UnknownTopicOrPartition.Code, nil)
			}
			if c.leader(p) == "" {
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

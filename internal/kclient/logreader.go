package kclient

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/request"
	"oncelog/survey"
)

const readerFetchBytes = 1 << 20

// Header returns the value of the last header of r with the key, or "".
func Header(r *kgo.Record, key string) string {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == key {
			return string(h.Value)
		}
	}
	return ""
}

// LogReader reads records at given offsets of one partition, which a consumer cannot do: it could
// not tell a missing record from a late one. It keeps the latest fetch.
type LogReader struct {
	Client    *Client
	Partition survey.TopicPartition
	Isolation int8

	from, to int64 // the offsets that records covers
	records  []*kgo.Record
}

// Scan visits the records from the first retained offset at or after from, up to end.
func (r *LogReader) Scan(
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

// At returns the record at an offset, or nil if the log no longer has it.
func (r *LogReader) At(ctx context.Context, offset int64) (*kgo.Record, error) {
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
func (r *LogReader) load(ctx context.Context, offset int64) error {
	if offset >= r.from && offset < r.to {
		return nil
	}
	err := r.Client.AtLeader(ctx, r.Partition, func(leader Endpoint) error {
		r.from = offset
		r.to = offset
		r.records = nil
		return r.fetch(ctx, leader)
	})
	if err != nil {
		r.to = r.from
		return fmt.Errorf("reading %s: %w", r.Partition, err)
	}
	return nil
}

func (r *LogReader) fetch(ctx context.Context, leader Endpoint) error {
	req := request.Fetch(readerFetchBytes, r.Isolation == ReadCommitted)
	request.AddPartition(req, r.Partition.Topic, r.Partition.Partition, r.from, readerFetchBytes)
	resp, err := req.RequestWith(ctx, leader)
	if err != nil || len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return cmp.Or(err, ErrIncomplete)
	}
	data := resp.Topics[0].Partitions[0]
	if data.ErrorCode == kerr.OffsetOutOfRange.Code {
		starts, err := r.Client.ListOffsets(ctx, []survey.TopicPartition{r.Partition}, Earliest,
			r.Isolation)
		r.to = max(r.from+1, starts[r.Partition])
		return err
	}
	if err := CodeError(data.ErrorCode, nil); err != nil {
		return err
	}
	if r.Client.InProcess() {
		if err := limitFetch(&data); err != nil {
			return err
		}
	}
	decoded, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		Offset: r.from, IsolationLevel: IsolationLevel(r.Isolation),
	}, &data, kgo.DefaultDecompressor(), nil)
	r.records = decoded.Records
	r.to = next
	if decoded.Err != nil || r.to > r.from {
		return decoded.Err
	}
	// An open transaction, or a new leader's high watermark, may hide an offset for a while.
	if r.from >= data.LastStableOffset {
		end, err := r.Client.LogEnd(ctx, r.Partition, ReadUncommitted)
		if err != nil {
			return err
		}
		if r.from < end {
			return Coded("a transaction is open", kerr.OffsetNotAvailable)
		}
	}
	r.to++ // nothing is stored at the offset
	return nil
}

// AtLeader runs op against the leader of p, which it looks up again after each transient error.
func (c *Client) AtLeader(
	ctx context.Context, p survey.TopicPartition, op func(leader Endpoint) error,
) error {
	return c.Retry(ctx, func() error {
		if c.Leader(p) == "" {
			meta, err := c.Metadata(ctx, NamedTopics(p.Topic))
			if err != nil {
				return err
			}
			t := meta.Topics[0]
			if t.ErrorCode != 0 {
				return CodeError(t.ErrorCode, nil)
			}
			if int(p.Partition) >= len(t.Partitions) {
				return CodeError(kerr.UnknownTopicOrPartition.Code, nil)
			}
			if c.Leader(p) == "" {
				return kerr.LeaderNotAvailable
			}
		}
		err := op(c.At(c.Leader(p)))
		if IsTransient(err) {
			delete(c.Leaders, p)
		}
		return err
	})
}

// IsolationLevel converts an isolation level to franz-go's type.
func IsolationLevel(isolation int8) kgo.IsolationLevel {
	if isolation == ReadCommitted {
		return kgo.ReadCommitted()
	}
	return kgo.ReadUncommitted()
}

// Isolation levels.
const (
	ReadUncommitted = 0
	ReadCommitted   = 1
)

// LogEnd returns the latest offset of p at an isolation level.
func (c *Client) LogEnd(
	ctx context.Context, p survey.TopicPartition, isolation int8,
) (end int64, err error) {
	err = c.AtLeader(ctx, p, func(Endpoint) error {
		ends, err := c.ListOffsets(ctx, []survey.TopicPartition{p}, Latest, isolation)
		var ok bool
		end, ok = ends[p]
		if err == nil && !ok {
			return kerr.LeaderNotAvailable
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("reading %s: %w", p, err)
	}
	return end, nil
}

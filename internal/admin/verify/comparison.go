package verify

import (
	"bytes"
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/survey"
)

// maxPending bounds the memory for the keys that only the mirror has compacted.
const maxPending = 10_000_000

// A comparison reads the offsets of one partition in [start, end).
type comparison struct {
	source, mirror kclient.LogReader
	start, end     int64
	compacted      bool
	progress       func(offset int64)

	equal int64
	// pending has the missing offsets by a hash of their keys, until a later record explains them.
	pending map[uint64]int64
	seed    maphash.Seed
	deleted int64 // the source has deleted the offsets below it
}

func newComparison(o Options, p survey.TopicPartition) *comparison {
	return &comparison{
		source: newReader(o.Source, p), mirror: newReader(o.Mirror, p),
		pending: map[uint64]int64{}, seed: maphash.MakeSeed(),
	}
}

func newReader(c *kclient.Client, p survey.TopicPartition) kclient.LogReader {
	return kclient.LogReader{Client: c, Partition: p, Isolation: kclient.ReadCommitted}
}

// run returns the first difference.
func (c *comparison) run(ctx context.Context) error {
	err := c.source.Scan(ctx, c.start, c.end,
		func(theirs *kgo.Record) error { return c.visit(ctx, theirs) })
	if err != nil || len(c.pending) == 0 {
		return err
	}
	// The mirror may have compacted a key because of a record that it has copied meanwhile.
	end, err := c.mirror.Client.LogEnd(ctx, c.mirror.Partition, kclient.ReadCommitted)
	if err == nil {
		err = c.mirror.Scan(ctx, c.end, end, func(later *kgo.Record) error {
			delete(c.pending, maphash.Bytes(c.seed, later.Key))
			return nil
		})
	}
	if err != nil {
		return err
	}
	again := newReader(c.source.Client, c.source.Partition)
	for _, offset := range slices.Sorted(maps.Values(c.pending)) {
		theirs, err := again.At(ctx, offset)
		if err != nil {
			return err
		}
		if theirs != nil {
			return missing(offset)
		}
	}
	return nil
}

func missing(offset int64) error {
	return fmt.Errorf("the mirror lacks the record at offset %d", offset)
}

func (c *comparison) visit(ctx context.Context, theirs *kgo.Record) error {
	c.progress(theirs.Offset)
	own, err := c.mirror.At(ctx, theirs.Offset)
	if err != nil {
		return fmt.Errorf("on the mirror, at offset %d: %w", theirs.Offset, err)
	}
	key := maphash.Bytes(c.seed, theirs.Key)
	delete(c.pending, key)
	switch {
	case own != nil && !areEqual(own, theirs):
		return fmt.Errorf("the mirror has another record at offset %d", theirs.Offset)
	case own != nil:
		c.equal++
	case !c.compacted:
		return c.checkDeleted(ctx, theirs.Offset)
	case len(c.pending) == maxPending:
		return fmt.Errorf("the mirror lacks the records of %d keys before offset %d: try again "+
			"once the source has compacted them", maxPending, theirs.Offset)
	case theirs.Value != nil && theirs.Key != nil: // Compaction removes the others in any case.
		c.pending[key] = theirs.Offset
	}
	return nil
}

// checkDeleted returns an error unless the source has deleted an offset since it was read.
func (c *comparison) checkDeleted(ctx context.Context, offset int64) error {
	if offset < c.deleted {
		return nil
	}
	p := c.source.Partition
	starts, err := c.source.Client.ListOffsets(ctx, []survey.TopicPartition{p}, kclient.Earliest,
		kclient.ReadUncommitted)
	c.deleted = starts[p]
	if err == nil && offset >= c.deleted {
		return missing(offset)
	}
	return err
}

func areEqual(a, b *kgo.Record) bool {
	same := func(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }
	return same(a.Key, b.Key) && same(a.Value, b.Value) && a.Timestamp.Equal(b.Timestamp) &&
		slices.EqualFunc(a.Headers, b.Headers,
			func(a, b kgo.RecordHeader) bool { return a.Key == b.Key && same(a.Value, b.Value) })
}

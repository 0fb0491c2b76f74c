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

// maxKeys bounds the memory for the keys that only one cluster has compacted.
const maxKeys = 10_000_000

const mirrorName = "mirror"

// A finding is a problem that speaks against the mirror's log. Other errors leave that open.
type finding struct{ error }

func findingf(format string, args ...any) error { return finding{fmt.Errorf(format, args...)} }

// A side is one cluster's log.
type side struct {
	name string
	log  kclient.LogReader
	// values and tombstones have the offsets that only this side has, by a hash of their keys,
	// until a later record explains them.
	values, tombstones map[uint64]int64
	surplus            int64 // the values that only this side has had
}

func newSide(name string, c *kclient.Client, p survey.TopicPartition) *side {
	return &side{
		name:   name,
		log:    kclient.LogReader{Client: c, Partition: p, Isolation: kclient.ReadCommitted},
		values: map[uint64]int64{}, tombstones: map[uint64]int64{},
	}
}

// scan names the side in the errors of its log.
func (s *side) scan(ctx context.Context, from, end int64, visit func(*kgo.Record) error) error {
	var result error
	err := s.log.Scan(ctx, from, end, func(r *kgo.Record) error {
		result = visit(r)
		return result
	})
	switch {
	case err == nil || result != nil:
		return err
	case s.name == mirrorName:
		return findingf("on the %s: %w", s.name, err)
	}
	return fmt.Errorf("on the %s: %w", s.name, err)
}

func (s *side) lacks(offset int64) error {
	return findingf("the %s lacks the record at offset %d", s.name, offset)
}

// A comparison reads the offsets of one partition in [start, end).
type comparison struct {
	source, mirror *side
	start, end     int64
	had            int64 // the mirror's end when the run began
	compacted      bool
	progress       func(offset int64)

	equal   int64
	seed    maphash.Seed
	deleted int64 // the source has deleted the offsets below it
}

func newComparison(o Options, p survey.TopicPartition) *comparison {
	return &comparison{
		source: newSide("source", o.Source, p), mirror: newSide(mirrorName, o.Mirror, p),
		seed: maphash.MakeSeed(),
	}
}

func (c *comparison) keyOf(r *kgo.Record) uint64 { return maphash.Bytes(c.seed, r.Key) }

// run returns the first difference.
func (c *comparison) run(ctx context.Context) error {
	if err := c.merge(ctx); err != nil {
		return err
	}
	if err := c.checkUnmatched(ctx, c.source, c.mirror); err != nil {
		return err
	}
	return c.checkUnmatched(ctx, c.mirror, c.source)
}

// merge visits the records of both sides in the order of their offsets.
func (c *comparison) merge(ctx context.Context) error {
	next := c.start
	onlyOwn := func(own *kgo.Record) error { return c.noteUnmatched(ctx, own, c.mirror, c.source) }
	err := c.source.scan(ctx, c.start, c.end, func(theirs *kgo.Record) error {
		c.progress(theirs.Offset)
		matched := false
		err := c.mirror.scan(ctx, next, theirs.Offset+1, func(own *kgo.Record) error {
			if own.Offset < theirs.Offset {
				return onlyOwn(own)
			}
			matched = true
			return c.match(own, theirs)
		})
		next = theirs.Offset + 1
		if err != nil || matched {
			return err
		}
		return c.noteUnmatched(ctx, theirs, c.source, c.mirror)
	})
	if err != nil {
		return err
	}
	return c.mirror.scan(ctx, next, c.end, onlyOwn)
}

func (c *comparison) match(own, theirs *kgo.Record) error {
	if !areEqual(own, theirs) {
		return findingf("the mirror has another record at offset %d", own.Offset)
	}
	c.equal++
	c.forget(own)
	return nil
}

// forget drops the earlier records of a key.
func (c *comparison) forget(later *kgo.Record) {
	if !c.compacted {
		return
	}
	key := c.keyOf(later)
	for _, s := range []*side{c.source, c.mirror} {
		delete(s.values, key)
		delete(s.tombstones, key)
	}
}

// noteUnmatched takes a record that only one side has.
func (c *comparison) noteUnmatched(ctx context.Context, r *kgo.Record, has, other *side) error {
	c.forget(r)
	switch {
	case !c.compacted:
		return c.checkDeleted(ctx, r.Offset, other)
	case len(has.values)+len(has.tombstones) == maxKeys:
		return fmt.Errorf("only the %s has records of %d keys before offset %d: try again once it "+
			"has compacted them", has.name, maxKeys, r.Offset)
	case r.Key == nil: // Compaction removes it.
	case r.Value == nil:
		has.tombstones[c.keyOf(r)] = r.Offset
	default:
		has.values[c.keyOf(r)] = r.Offset
		has.surplus++
	}
	return nil
}

// checkDeleted returns an error unless the source has deleted an offset by now.
func (c *comparison) checkDeleted(ctx context.Context, offset int64, lacking *side) error {
	if offset < c.deleted {
		return nil
	}
	log := &c.source.log
	starts, err := log.Client.ListOffsets(ctx, []survey.TopicPartition{log.Partition},
		kclient.Earliest, kclient.ReadUncommitted)
	c.deleted = starts[log.Partition]
	if err == nil && offset >= c.deleted {
		return lacking.lacks(offset)
	}
	return err
}

// checkUnmatched judges the records that are left on one side.
func (c *comparison) checkUnmatched(ctx context.Context, has, other *side) error {
	if len(has.values)+len(has.tombstones) == 0 {
		return nil
	}
	// The other side may have compacted a key because of a record beyond the end.
	end, err := other.log.Client.LogEnd(ctx, other.log.Partition, kclient.ReadCommitted)
	if err == nil {
		err = other.scan(ctx, c.end, end, func(later *kgo.Record) error {
			c.forget(later)
			return nil
		})
	}
	if err != nil {
		return err
	}
	again := newSide(has.name, has.log.Client, has.log.Partition)
	for _, offset := range slices.Sorted(maps.Values(has.values)) {
		err := again.scan(ctx, offset, offset+1,
			func(*kgo.Record) error { return c.checkDeleted(ctx, offset, other) })
		if err != nil {
			return err
		}
	}
	if len(has.tombstones) == 0 {
		return nil
	}
	again = newSide(other.name, other.log.Client, other.log.Partition)
	return again.scan(ctx, c.start, c.end, func(r *kgo.Record) error {
		if offset, isDeleted := has.tombstones[c.keyOf(r)]; isDeleted && r.Value != nil {
			return findingf("the %s lacks the tombstone at offset %d", other.name, offset)
		}
		return nil
	})
}

func areEqual(a, b *kgo.Record) bool {
	same := func(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }
	return same(a.Key, b.Key) && same(a.Value, b.Value) && a.Timestamp.Equal(b.Timestamp) &&
		slices.EqualFunc(a.Headers, b.Headers,
			func(a, b kgo.RecordHeader) bool { return a.Key == b.Key && same(a.Value, b.Value) })
}

package survey

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"oncelog/internal/sleep"
)

const (
	maxDifferences = 20
	maxShownKey    = 200
	// watermarkTimeout is how long an in-sync follower may take to learn a high watermark.
	watermarkTimeout = 5 * time.Second
	// tailRounds limits how often the new end of a growing log is read.
	tailRounds = 10
)

// maxEntries bounds the offsets or keys that are held per replica, at about 60 bytes each.
var maxEntries = 1 << 20

var errTooManyKeys = errors.New("too many keys")

// A comparison finds the differences between the replicas of one partition.
type comparison struct {
	PartitionFault
	reader   *replicaReader
	progress func(steps int64)
	nodes    []int32
	leader   int32
	from, to int64 // all replicas have these offsets, and they are stable
	read     int64 // offsets, over all replicas
}

// A view is what one replica serves, by offset or by the hash of a key. It omits absent records.
type view map[uint64]served

// A mismatch is an offset or key on which the views differ.
type mismatch struct {
	id     uint64
	offset int64    // of the latest record
	served []served // by replica
}

func (c *comparison) compare(ctx context.Context, compacted bool) error {
	c.read = 0
	if err := c.compareBounds(ctx); err != nil {
		return err
	}
	if compacted {
		return c.compareKeys(ctx, 0, 0)
	}
	for from := c.from; from < c.to; {
		to := min(from+int64(maxEntries), c.to)
		mismatches, err := c.mismatches(ctx, from, to, func(v view, _ []byte, s served) error {
			v[uint64(s.offset)] = s
			return nil
		})
		if err != nil { // retention may have overtaken the reader
			to = c.highestStart(ctx)
			if to <= from {
				return err
			}
		}
		for _, d := range mismatches {
			c.note("record", d, served.asRecord)
		}
		from = to
	}
	return nil
}

func (c *comparison) highestStart(ctx context.Context) (start int64) {
	for _, node := range c.nodes {
		if b, err := c.bounds(ctx, node); err == nil {
			start = max(start, b.start)
		}
	}
	return start
}

// compareBounds sets the range. A replica that has reached the high watermark of another must also
// have reached its last stable offset.
func (c *comparison) compareBounds(ctx context.Context) error {
	var top bounds
	for _, node := range c.nodes {
		b, err := c.bounds(ctx, node)
		if err != nil {
			return err
		}
		top.committed = max(top.committed, b.committed)
		top.stable = max(top.stable, b.stable)
	}
	c.from = 0
	c.to = top.stable
	d := mismatch{}
	deadline := time.Now().Add(watermarkTimeout)
	for _, node := range c.nodes {
		b, err := c.bounds(ctx, node)
		for ; err == nil && b.committed < top.committed; sleep.For(ctx, 10*time.Millisecond) {
			if time.Now().After(deadline) {
				return fmt.Errorf("node %d does not reach offset %d", node, top.committed)
			}
			b, err = c.bounds(ctx, node)
		}
		if err != nil {
			return err
		}
		c.from = max(c.from, b.start)
		c.to = min(c.to, b.stable)
		d.served = append(d.served, served{offset: min(b.stable, top.stable)})
	}
	d.offset = c.to
	if c.to < top.stable {
		c.note("last-stable-offset", d, func(s served) string { return fmt.Sprint(s.offset) })
	}
	return nil
}

// compareKeys compares the keys whose hashes end in the given bits. If they are too many, it reads
// the logs once for each half.
func (c *comparison) compareKeys(ctx context.Context, bits int, suffix uint64) error {
	mismatches, err := c.mismatches(ctx, c.from, c.to, func(v view, key []byte, s served) error {
		id := hashKey(key, s)
		switch {
		case id&(1<<bits-1) != suffix, s.state == aborted, key == nil && s.state != damaged:
		case s.state == deleted:
			delete(v, id)
		default:
			v[id] = s
			if len(v) > maxEntries {
				return errTooManyKeys
			}
		}
		return nil
	})
	if err == errTooManyKeys {
		if err := c.compareKeys(ctx, bits+1, suffix); err != nil {
			return err
		}
		return c.compareKeys(ctx, bits+1, suffix|1<<bits)
	}
	if err == nil && len(mismatches) > 0 {
		mismatches, err = c.dropSuperseded(ctx, mismatches)
	}
	for _, d := range mismatches {
		if added := c.note("key", d, served.asValue); added != nil {
			added.Key = c.keyOf(ctx, d)
		}
	}
	return err
}

// dropSuperseded removes the keys that were written again after the range. One replica may have
// compacted their earlier records before another.
func (c *comparison) dropSuperseded(
	ctx context.Context, mismatches []mismatch,
) ([]mismatch, error) {
	open := make(map[uint64]bool, len(mismatches))
	for _, d := range mismatches {
		open[d.id] = true
	}
	for _, node := range c.nodes {
		from := c.to
		for round := 0; round < tailRounds; round++ {
			b, err := c.bounds(ctx, node)
			if err == nil && b.stable <= from {
				break
			}
			if err == nil {
				err = c.reader.scan(ctx, node, c.TopicPartition, from, b.stable,
					func(key []byte, s served) error {
						if s.state != aborted {
							delete(open, hashKey(key, s))
						}
						return nil
					})
			}
			from = b.stable
			if err != nil {
				return nil, err
			}
		}
	}
	return slices.DeleteFunc(mismatches, func(d mismatch) bool { return !open[d.id] }), nil
}

// keyOf reads the key of a mismatch again, because views hold only hashes.
func (c *comparison) keyOf(ctx context.Context, d mismatch) (found []byte) {
	i := slices.IndexFunc(d.served, func(s served) bool {
		return s.offset == d.offset && s.state != absent
	})
	_ = c.reader.scan(ctx, c.nodes[i], c.TopicPartition, d.offset, d.offset+1,
		func(key []byte, _ served) error {
			found = bytes.Clone(key[:min(len(key), maxShownKey)])
			return nil
		})
	return found
}

// mismatches builds each replica's view of [from, to) with add, and returns the differences in the
// order of their offsets.
func (c *comparison) mismatches(
	ctx context.Context, from, to int64, add func(v view, key []byte, s served) error,
) ([]mismatch, error) {
	views := make([]view, len(c.nodes))
	for i, node := range c.nodes {
		views[i] = view{}
		reported := from
		err := c.reader.scan(ctx, node, c.TopicPartition, from, to, func(k []byte, s served) error {
			if s.offset-reported >= progressSteps {
				c.read = c.read + s.offset - reported
				reported = s.offset
				c.progress(min(c.read*progressSteps/int64(len(views))/(c.to-c.from), progressSteps))
			}
			return add(views[i], k, s)
		})
		if err != nil {
			return nil, err
		}
	}
	found := map[uint64]mismatch{}
	for _, v := range views {
		for id, s := range v {
			if !slices.ContainsFunc(views, func(other view) bool { return other[id] != s }) {
				continue
			}
			d := mismatch{id: id}
			for _, other := range views {
				d.offset = max(d.offset, other[id].offset)
				d.served = append(d.served, other[id])
			}
			found[id] = d
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b mismatch) int {
		return cmp.Or(cmp.Compare(a.offset, b.offset),
			cmp.Compare(a.served[0].state, b.served[0].state))
	}), nil
}

// note counts a mismatch, and returns its Difference if there is room for one.
func (c *comparison) note(kind string, d mismatch, describe func(served) string) *Difference {
	odd := int32(-1)
	for i := range d.served {
		if rest := slices.Delete(slices.Clone(d.served), i, i+1); len(rest) >= 2 &&
			len(slices.Compact(rest)) == 1 && rest[0].state != damaged {
			odd = c.nodes[i]
		}
	}
	c.Count++
	if c.Count == 1 {
		c.Odd = odd
	} else if c.Odd != odd {
		c.Odd = -1
	}
	if len(c.Differences) == maxDifferences {
		return nil
	}
	difference := Difference{Kind: kind, Offset: d.offset, Served: map[int32]string{}}
	for i, s := range d.served {
		difference.Served[c.nodes[i]] = describe(s)
	}
	c.Differences = append(c.Differences, difference)
	return &c.Differences[len(c.Differences)-1]
}

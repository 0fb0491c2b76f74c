package mirror

import (
	"context"
	"hash/maphash"
	"iter"
	"maps"
	"time"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/internal/prose"
	"oncelog/partition"
	"oncelog/protocol"
)

// A new copy lacks a key if the source has removed it together with its tombstone. It also lacks
// the key if the source has lost it, and the mirror cannot tell which. So before a copy replaces
// its log, the leader counts what only the log has, and the metadata remembers that.

// maxComparedKeys bounds the memory of one count.
const maxComparedKeys = 1 << 20

// A shortfall is what a new copy lacks of its old log.
type shortfall struct {
	Records int64 `json:"records"`
	// Estimated means that only a sample of the keys was compared, or a part of the old log.
	Estimated bool      `json:"estimated,omitempty"`
	Time      time.Time `json:"time"`
	End       int64     `json:"end,omitempty"` // of the last copy that has had any shortfall
}

// A version is the last committed record of a key.
type version struct {
	offset    int64
	tombstone bool
}

// A census compares an old log with its new copy. It is pure.
type census struct {
	start int64 // of the new copy
	keyed bool  // a later record with the same key takes the place of an earlier one
	// young, unless it is 0, is the timestamp after which no record may be compacted.
	young int64
	limit int // of the keys in memory
	seed  maphash.Seed

	mask uint64 // only the hashes without these bits are compared
}

// count reads each log once. A damaged old log is compared as far as it can be read, because the
// new copy is its repair.
func (c *census) count(
	ctx context.Context, old, copied iter.Seq2[protocol.Batch, error],
) shortfall {
	before, oldErr := c.versions(ctx, old, nil)
	after, newErr := c.versions(ctx, copied, before)
	s := shortfall{Estimated: c.mask != 0 || oldErr != nil || newErr != nil}
	for hash, had := range before {
		has, found := after[hash]
		gone := !found || has.tombstone
		if hash&c.mask == 0 && (!found || has.offset < had.offset) && !(gone && had.tombstone) {
			s.Records += int64(c.mask) + 1
		}
	}
	return s
}

// versions returns the versions of a log by their hashes. For a new copy, wanted has those of the
// old log, and otherwise it is nil.
func (c *census) versions(
	ctx context.Context, batches iter.Seq2[protocol.Batch, error], wanted map[uint64]version,
) (map[uint64]version, error) {
	const committed = -1
	// Each producer's open transaction has a table of its own, until its marker.
	tables := map[int64]map[uint64]version{committed: {}}
	size := 0
	for b, err := range batches {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return tables[committed], err
		}
		h := b.Header()
		owner := int64(committed)
		if h.Transactional() {
			owner = h.ProducerID
		}
		if h.Control() && owner != committed {
			marker, _, _ := controlmarkers.Decode(b) // A marker without its record commits nothing.
			size -= len(tables[owner]) + len(tables[committed])
			if marker.Commit {
				mergeVersions(tables[committed], tables[owner])
			}
			size += len(tables[committed])
			delete(tables, owner)
			continue
		}
		add := func(hash uint64, v version) {
			_, isWanted := wanted[hash]
			if v.offset < c.start || hash&c.mask != 0 || wanted != nil && !isWanted {
				return
			}
			if tables[owner] == nil {
				tables[owner] = map[uint64]version{}
			}
			if _, known := tables[owner][hash]; !known {
				size++
			}
			tables[owner][hash] = v
		}
		isYoung := c.young != 0 && h.MaxTimestamp > c.young
		err = eachRecord(b, func(offset int64, rec protocol.Record) error {
			byKey := c.keyed && rec.Key != nil && (wanted != nil || !isYoung)
			if byKey {
				add(maphash.Bytes(c.seed, rec.Key), version{offset, rec.Value == nil})
			}
			if !byKey || wanted != nil { // The old log may have had the record as a young one.
				add(maphash.Comparable(c.seed, offset), version{offset: offset})
			}
			return nil
		})
		if err != nil {
			return tables[committed], err
		}
		if size > c.limit {
			size = c.halve(tables)
		}
	}
	return tables[committed], nil
}

// halve compares only half as many keys from now on, and returns the new size of the tables.
func (c *census) halve(tables map[int64]map[uint64]version) (size int) {
	c.mask = c.mask<<1 | 1
	for _, table := range tables {
		maps.DeleteFunc(table, func(hash uint64, _ version) bool { return hash&c.mask != 0 })
		size += len(table)
	}
	return size
}

func mergeVersions(into, from map[uint64]version) {
	for hash, v := range from {
		if old, found := into[hash]; !found || old.offset < v.offset {
			into[hash] = v
		}
	}
}

// rememberShortfall stores what a ready copy lacks of its log, and reports whether it may lack
// anything. That includes what the source has compacted, but the mirror's settings keep.
func (c *copier) rememberShortfall(
	ctx context.Context, replica *partition.Partition, ready *partition.Replacement,
) (lacks bool, err error) {
	count := census{
		start: ready.Start(), keyed: replica.Config().CleanupCompact, limit: maxComparedKeys,
		seed: maphash.MakeSeed(),
	}
	if lag := replica.Config().MinCompactionLagMs; lag > 0 {
		count.young = time.Now().UnixMilli() - lag
	}
	found := count.count(ctx, replica.Batches(replica.Offsets().Start),
		ready.Batches()(ready.Start()))
	if found.Records == 0 && !found.Estimated {
		return false, ctx.Err()
	}
	found.End = ready.End()
	found.Time = time.Now().UTC()
	expiry := found.Time.Add(-c.link.grace())
	for range 3 { // The director changes the memory too.
		change := cluster.MirrorChange{Next: c.link.node.Image().Mirror()}
		if change.Next.Phase != cluster.Copying {
			return true, errInstalling
		}
		next := *c.link.memoryOf(change.Next)
		next.Shortfalls = next.Shortfalls.with(keyOf(replica.TopicID(), replica.Index()), found,
			expiry)
		change.Next.Plan = next.encode()
		_, err = c.link.change(ctx, change)
		if err == nil {
			c.link.log.Warn("a new copy lacks records that the source has deleted or lost",
				"topic", replica.Topic(), "partition", replica.Index(), "records", found.Records,
				"estimated", found.Estimated)
			return true, nil
		}
		_ = c.link.node.Barrier(ctx) // Without the latest image, the next attempt fails too.
	}
	return true, err
}

// shortfalls has the largest recent shortfall of each partition, by topic id and index. It is
// immutable.
type shortfalls map[string]map[int32]shortfall

// with adds a shortfall, and leaves out those up to expiry.
func (l shortfalls) with(k key, s shortfall, expiry time.Time) shortfalls {
	next := shortfalls{k.Topic: {}}
	for topic, partitions := range l {
		for index, each := range partitions {
			if each.Time.After(expiry) && next[topic] == nil {
				next[topic] = map[int32]shortfall{}
			}
			if each.Time.After(expiry) {
				next[topic][index] = each
			}
		}
	}
	if larger := next[k.Topic][k.Index]; larger.Records > s.Records {
		larger.End = s.End
		s = larger
	}
	next[k.Topic][k.Index] = s
	return next
}

// describe names the partitions whose old logs are within the grace period.
func (l shortfalls) describe(copies []copyState, grace time.Duration, now time.Time) (list notes) {
	for _, c := range copies {
		s, found := l[c.key.Topic][c.key.Index]
		until := s.Time.Add(grace)
		if !found || now.After(until) {
			continue
		}
		lacks := "lacks " + prose.Count(s.Records, "record")
		if s.Estimated && s.Records == 0 {
			lacks = "could be compared only in part, so it may lack records"
		} else if s.Estimated {
			lacks = "lacks about " + prose.Count(s.Records, "record")
		}
		list.add(c.topic, c.key.Index, "its new copy "+lacks+" that the source has deleted or "+
			"lost; the old log stays in .truncated until "+minuteOf(until))
	}
	return list
}

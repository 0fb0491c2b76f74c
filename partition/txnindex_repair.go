package partition

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sort"

	"oncelog/controlmarkers"
	"oncelog/idempotence"
)

// repairShort rebuilds the files that are missing or lack durable entries, once.
func (x *txnIndex) repairShort(level slog.Level) error {
	want := map[int64]int{}
	x.mu.Lock()
	durable := x.mu.durable
	x.mu.Unlock()
	segments := x.log.Segments()
	for base, n := range durable { // compaction may have merged segments since
		i := sort.Search(len(segments), func(i int) bool { return segments[i].Base > base })
		if i > 0 {
			want[segments[i-1].Base] += n
		}
	}
	var short []int64
	for _, base := range slices.Sorted(maps.Keys(want)) {
		n, err := x.countFile(base)
		if err != nil && !isNotExist(err) {
			return err
		}
		if n < want[base] {
			short = append(short, base)
		}
	}
	if err := x.repair(level, short...); err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.durable = nil
	return nil
}

// unreadable returns the base offsets of the segments whose index file cannot be parsed.
func (x *txnIndex) unreadable() (bases []int64, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, s := range x.mu.segments {
		if s.loaded {
			continue
		}
		switch _, err := x.load(s.base); {
		case errors.Is(err, controlmarkers.ErrIndex):
			bases = append(bases, s.base)
		case err != nil && !isNotExist(err):
			return nil, err
		}
	}
	return bases, nil
}

// repairInvalid is like repairShort. It also rebuilds torn files, and loads the newest.
func (x *txnIndex) repairInvalid() error {
	x.mu.Lock()
	for _, s := range x.mu.segments {
		st, err := x.env.fsys.Stat(x.file(s.base))
		if err == nil && st.Size()%controlmarkers.EntrySize != 0 && !s.loaded {
			x.mu.durable = maps.Collect(maps.All(x.mu.durable))
			x.mu.durable[s.base] = int(st.Size()/controlmarkers.EntrySize) + 1
		}
	}
	x.mu.Unlock()
	err := x.repairShort(slog.LevelWarn)
	x.mu.Lock()
	base := int64(-1)
	if n := len(x.mu.segments); n > 0 && err == nil {
		base = x.mu.segments[n-1].base
		_, err = x.tailLocked(base)
	}
	x.mu.Unlock()
	if base >= 0 && errors.Is(err, controlmarkers.ErrIndex) {
		return x.repair(slog.LevelWarn, base)
	}
	return err
}

// resumeOrRepair is like resume, but rebuilds the whole index if its file is invalid.
func (x *txnIndex) resumeOrRepair(base, from int64, aborted controlmarkers.Index) error {
	err := x.resume(base, from, aborted)
	if errors.Is(err, controlmarkers.ErrIndex) {
		return x.repair(slog.LevelWarn, base)
	}
	return err
}

// repair rebuilds the damaged indexes of the given segments and logs each.
func (x *txnIndex) repair(level slog.Level, bases ...int64) error {
	for _, base := range bases {
		x.logger().Log(context.Background(), level, "rebuilding transaction index", "segment", base)
		if err := x.rebuild(base); err != nil {
			return err
		}
	}
	return nil
}

// rebuild derives the index of one segment from the log.
func (x *txnIndex) rebuild(base int64) error {
	next := base
	for _, s := range x.log.Segments() {
		if s.Base == base {
			next = s.Next
		}
	}
	table := idempotence.New()
	if err := x.snapshots.restore(table, base); err != nil {
		return err
	}
	var entries controlmarkers.Index
	err := x.replay(table, base, next, addAbortedTo(&entries))
	if err != nil {
		return err
	}
	return x.replaceDamaged(base, entries)
}

// replaceDamaged is like replace, but atomic and durable. On a full disk, the entries stay in
// memory until a later flush. The file stays damaged, so that a later start would notice it again.
func (x *txnIndex) replaceDamaged(base int64, entries controlmarkers.Index) error {
	if len(entries) == 0 {
		return x.replace(base, nil)
	}
	x.mu.Lock()
	i, found := x.findLocked(base)
	if !found {
		x.mu.segments = slices.Insert(x.mu.segments, i, txnSegment{})
	}
	x.mu.segments[i] = txnSegment{base: base, entries: entries, loaded: true, damaged: true}
	x.mu.Unlock()
	if err := x.flush(); !isNoSpace(err) {
		return err
	}
	return nil
}

// resume keeps a segment's entries for markers below an offset and replaces the rest with entries.
// It returns ErrIndex if the file is invalid.
func (x *txnIndex) resume(base, below int64, entries controlmarkers.Index) error {
	x.mu.Lock()
	i, found := x.findLocked(base)
	x.mu.Unlock()
	if !found {
		return x.replace(base, entries)
	}
	existing, err := x.load(base)
	if err != nil {
		return err
	}
	n := 0
	// No marker has offset 0. A power failure can leave such an entry, which is all zeros.
	for n < len(existing) && existing[n].Last < below && existing[n].Last > 0 {
		n++
	}
	// The kept prefix is durable and must not be rewritten.
	if n < len(existing) {
		if err := x.truncate(base, n); err != nil {
			return err
		}
	}
	x.mu.Lock()
	x.mu.segments[i] = txnSegment{
		base: base, entries: append(existing[:n:n], entries...), loaded: true, written: n,
	}
	x.mu.Unlock()
	return x.flush()
}

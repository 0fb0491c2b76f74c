package partition

import (
	"errors"
	"fmt"
	"slices"

	"oncelog/controlmarkers"
	"oncelog/idempotence"
	"oncelog/internal/vfs"
	"oncelog/log"
)

// expect sets the number of entries that check requires for each segment.
func (x *txnIndex) expect(entries map[int64]int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.expected = entries
	if x.mu.expected == nil {
		x.mu.expected = map[int64]int{}
	}
}

// check validates the newest index file and the sizes of the others. It returns the sorted base
// offsets of the invalid or missing ones.
func (x *txnIndex) check() (bad []int64, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	expected := x.mu.expected
	x.mu.expected = nil
	for i := range x.mu.segments {
		s := &x.mu.segments[i]
		if s.loaded {
			continue
		}
		if i == len(x.mu.segments)-1 {
			_, err = x.tailLocked(s.base)
		}
		if err == nil {
			err = x.checkSize(s.base, expected)
		}
		delete(expected, s.base)
		switch {
		case errors.Is(err, controlmarkers.ErrIndex):
			bad, err = append(bad, s.base), nil
		case err != nil:
			return bad, err
		}
	}
	for base := range expected { // the file is missing
		bad = append(bad, base)
	}
	slices.Sort(bad)
	return bad, nil
}

// checkSize checks that a file holds complete entries, and the expected number if that is known.
func (x *txnIndex) checkSize(base int64, expected map[int64]int) error {
	st, err := x.env.fsys.Stat(x.file(base))
	if err != nil {
		return err
	}
	n, rest := int(st.Size()/controlmarkers.EntrySize), st.Size()%controlmarkers.EntrySize
	if rest != 0 || expected != nil && n != expected[base] {
		return fmt.Errorf("%s has %d bytes: %w", x.file(base), st.Size(), controlmarkers.ErrIndex)
	}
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

// repairInvalid rebuilds the index files that fail check.
func (x *txnIndex) repairInvalid() error {
	bad, err := x.check()
	if err != nil {
		return err
	}
	return x.repair(bad)
}

// resumeOrRepair is like resume, but rebuilds the whole index if its file is invalid.
func (x *txnIndex) resumeOrRepair(base, from int64, aborted controlmarkers.Index) error {
	err := x.resume(base, from, aborted)
	if errors.Is(err, controlmarkers.ErrIndex) {
		return x.repair([]int64{base})
	}
	return err
}

// repair rebuilds the damaged indexes of the given segments and logs a warning for each.
func (x *txnIndex) repair(bases []int64) error {
	for _, base := range bases {
		x.logger().Warn("rebuilding transaction index", "segment", base)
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
	return x.replaceDurably(base, entries)
}

// replaceDurably is like replace, but atomic and durable. It is for damaged files below the
// recovery point, which no later recovery would check.
func (x *txnIndex) replaceDurably(base int64, entries controlmarkers.Index) error {
	if len(entries) == 0 {
		return x.replace(base, nil)
	}
	data := encodeTxnIndex(entries)
	x.log.ForgetSidecar(base, log.ExtTxnIndex)
	if err := vfs.WriteFileAtomic(x.env.fsys, x.file(base), data); err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	i, found := x.findLocked(base)
	if !found {
		x.mu.segments = slices.Insert(x.mu.segments, i, txnSegment{base: base})
	}
	x.mu.segments[i] = txnSegment{base: base, entries: entries, loaded: true, written: len(entries)}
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

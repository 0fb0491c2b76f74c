package log

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// Rewrites race with appends, rolls, Sync, retention and truncation. Readers must get valid batches
// in ascending order and miss none that compaction keeps.
func TestReadsAreConsistentDuringRewrites(t *testing.T) {
	fsys := noSyncFS{vfs.OS}
	files := NewFileCache(fsys, 3) // small, to force constant eviction
	defer files.Close()
	o := Options{Files: files, Settings: Settings{SegmentBytes: 3000, IndexIntervalBytes: 300}}
	l, _, err := Open(fsys, t.TempDir(), o, Recovery{}, clock)
	if err != nil {
		t.Fatal(err)
	}
	// keeps selects the offsets that every rewrite retains.
	keeps := func(offset int64) bool { return offset%7 == 0 }
	var committed atomic.Int64
	var bg background
	for seed := range 3 {
		r := raceReader{t: t, log: l, rng: seeded(seed), committed: &committed, keeps: keeps}
		bg.repeat(t, func() error { return r.step() })
	}
	bg.repeat(t, func() error { return l.Sync(committed.Load()) })
	rng := seeded(50)
	changed := atomic.Int64{}
	bg.repeat(t, func() error {
		n, err := rewriteAny(l, rng, keeps)
		changed.Add(n)
		return err
	})
	sizes := seeded(99)
	for i := 0; i < 800 || i < 20_000 && changed.Load() < 20; i++ {
		mustAppend(t, l, makeBatch(t, l.End(), 1, 1000+l.End(), 70+sizes.IntN(300)))
		switch {
		case i%7 == 0:
			committed.Store(l.End())
		case i%100 == 1:
			if _, err := l.TruncateTo(committed.Load(), clock); err != nil {
				t.Fatal(err)
			}
		case i%300 == 2:
			segs := l.Segments()
			if base := segs[len(segs)/3].Base; base <= committed.Load() {
				removed, err := l.RemoveBefore(base)
				if err != nil && !errors.Is(err, ErrOutOfRange) { // a rewrite may have merged it
					t.Fatal(err)
				}
				for _, r := range removed {
					r.Unlink(vfs.OS)
				}
			}
		}
	}
	bg.stop()
	if changed.Load() < 20 {
		t.Errorf("only %d rewrites", changed.Load())
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

// rewriteAny rewrites random adjacent segments. It returns 1 if the log changed, and 0 otherwise.
func rewriteAny(l *Log, rng *rand.Rand, keeps func(int64) bool) (changed int64, err error) {
	segs := l.Segments()
	if len(segs) < 4 {
		return 0, nil
	}
	i := rng.IntN(len(segs) - 1)
	n := 1 + rng.IntN(min(3, len(segs)-1-i))
	share := rng.IntN(4)
	w, err := l.Rewrite(RewriteOptions{
		From: segs[i].Base, To: segs[i+n].Base, IndexIntervalBytes: 300,
		Keep: func(b protocol.Batch) (protocol.Batch, error) {
			if keeps(b.Header().BaseOffset) || rng.IntN(3) < share {
				return b, nil
			}
			return nil, nil
		},
		Finish: func() ([]byte, bool, error) {
			return make([]byte, rng.IntN(2)*10), false, nil
		},
	})
	if errors.Is(err, ErrReplaced) {
		err = nil
	}
	if w.Changed {
		changed = 1
	}
	return changed, err
}

// A raceReader reads and validates the log during rewrites.
type raceReader struct {
	t         *testing.T
	log       *Log
	rng       *rand.Rand
	committed *atomic.Int64
	keeps     func(offset int64) bool
	next      int64
}

func (r *raceReader) step() (err error) {
	bound := r.committed.Load()
	switch r.rng.IntN(4) {
	case 0:
		_, _, err = r.log.OffsetAt(1000 + r.next)
	case 1:
		err = r.iterate()
	default:
		r.next, err = readCompacted(r.t, r.log, r.next, r.rng.IntN(2000), bound, r.keeps)
	}
	if errors.Is(err, ErrOutOfRange) {
		r.next = r.log.Start()
		err = nil
	}
	return err
}

// iterate validates the log with Batches.
func (r *raceReader) iterate() error {
	last := r.next - 1
	for b, err := range r.log.Batches(r.next) {
		if err != nil {
			return err
		}
		h := b.Header()
		if b.CheckCRC() != nil || h.BaseOffset <= last {
			r.t.Errorf("%+v after %d", h, last)
		}
		for o := last + 1; o < h.BaseOffset; o++ {
			if r.keeps(o) && o >= r.log.Start() {
				r.t.Errorf("%d is missing before %+v", o, h)
			}
		}
		last = h.BaseOffset
	}
	return nil
}

// readCompacted reads like a consumer of a compacted topic and returns the next offset to fetch.
func readCompacted(
	t *testing.T, l *Log, next int64, maxBytes int, bound int64, keeps func(int64) bool,
) (int64, error) {
	s, err := l.Read(next, maxBytes, true, bound)
	if err != nil {
		return next, err
	}
	defer s.Release()
	if s.Len == 0 {
		return l.Start(), nil
	}
	data := make([]byte, s.Len)
	if _, err := s.ReadAt(data, 0); err != nil {
		return next, err
	}
	for len(data) > 0 {
		b, rest, err := protocol.SplitBatch(data)
		if errors.Is(err, protocol.ErrShort) {
			break
		}
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			return next, err
		}
		h := b.Header()
		for o := next; o < h.BaseOffset; o++ {
			if keeps(o) && o >= l.Start() {
				t.Errorf("%d is missing before %+v", o, h)
			}
		}
		next = h.LastOffset() + 1
		data = rest
	}
	return next, nil
}

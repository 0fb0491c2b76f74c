package log

import (
	"errors"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// One goroutine appends, rolls, truncates above the readers' bound and removes old segments, while
// another syncs. Readers must always get valid, contiguous batches from the requested offset.
func TestReadsAreConsistentDuringWrites(t *testing.T) {
	dir := t.TempDir()
	fsys := noSyncFS{vfs.OS}
	files := NewFileCache(fsys, 3) // small, to force constant eviction
	o := Options{Files: files, Settings: Settings{SegmentBytes: 4000, IndexIntervalBytes: 300}}
	l, _, err := Open(fsys, dir, o, Recovery{}, clock)
	if err != nil {
		t.Fatal(err)
	}
	var committed atomic.Int64 // offsets below this are never truncated
	var bg background
	for i := range 4 {
		rng := seeded(i)
		next := int64(0)
		bg.repeat(t, func() (err error) {
			bound := committed.Load()
			switch rng.IntN(6) {
			case 0:
				_, err = l.Distance(next, bound)
			case 1:
				_, _, err = l.OffsetAt(1000 + next)
			case 2:
				err = iterate(l, next, bound)
			default:
				next, err = readOnce(l, next, rng.IntN(3000), bound)
			}
			if errors.Is(err, ErrOutOfRange) && l.Start() > next {
				next = l.Start()
				err = nil
			}
			return err
		})
	}
	bg.repeat(t, func() error { return l.Sync(committed.Load()) })
	rng := seeded(99)
	for i := range 1200 {
		mustAppend(t, l, makeBatch(t, l.End(), 1+rng.IntN(3), 1000+l.End(), 70+rng.IntN(500)))
		switch {
		case i%7 == 0:
			committed.Store(l.End())
		case i%50 == 1:
			if _, err := l.TruncateTo(committed.Load(), clock); err != nil {
				t.Fatal(err)
			}
		case i%90 == 2:
			segs := l.Segments()
			if base := segs[len(segs)/2].Base; base <= committed.Load() {
				removed, err := l.RemoveBefore(base)
				if err != nil {
					t.Fatal(err)
				}
				for _, r := range removed {
					r.Unlink(vfs.OS)
				}
			}
		case i%200 == 3:
			files.CloseIdle()
		}
	}
	bg.stop()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	files.Close()
}

// readOnce reads and validates one slice, and returns the offset after its last complete batch.
func readOnce(l *Log, from int64, maxBytes int, bound int64) (int64, error) {
	s, err := l.Read(from, maxBytes, true, bound)
	if err != nil {
		return from, err
	}
	defer s.Release()
	buf := make([]byte, s.Len)
	if s.Len > 0 {
		if _, err := s.ReadAt(buf, 0); err != nil {
			return from, err
		}
	}
	next := from
	for {
		b, rest, err := protocol.SplitBatch(buf)
		if errors.Is(err, protocol.ErrShort) {
			return next, nil
		}
		if err != nil {
			return from, err
		}
		if err := checkNext(b, &next, bound); err != nil {
			return from, err
		}
		buf = rest
	}
}

func checkNext(b protocol.Batch, next *int64, bound int64) error {
	h := b.Header()
	if err := b.CheckCRC(); err != nil {
		return err
	}
	if h.BaseOffset > *next || h.LastOffset() < *next || h.LastOffset() >= bound {
		return errors.New("wrong batch")
	}
	*next = h.LastOffset() + 1
	return nil
}

func iterate(l *Log, from, bound int64) error {
	next := from
	for b, err := range l.Batches(from) {
		if err != nil {
			return err
		}
		if b.Header().LastOffset() >= bound {
			return nil // may be truncated
		}
		// Retention may remove segments during the iteration.
		if h := b.Header(); h.BaseOffset > next && h.BaseOffset <= l.Start() {
			next = h.BaseOffset
		}
		if err := checkNext(b, &next, bound); err != nil {
			return err
		}
	}
	return nil
}

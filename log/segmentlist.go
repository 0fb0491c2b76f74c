package log

import (
	"fmt"
	"sort"
	"sync"
	"sync/atomic"
)

// A segmentList holds the segments of a log and the range of its offsets. It is all that reads and
// rewrites need, so they cannot touch the state of the writer. Reads take no lock.
type segmentList struct {
	dir *directory

	// Invariant: there is at least one segment, bases ascend, and the last segment is the active
	// one. The slice is immutable and replaced atomically.
	segments atomic.Pointer[[]*segment]

	// Invariant: start <= end.
	start, end atomic.Int64

	replaceMu   sync.Mutex   // held to remove or replace segments; a roll does not take it
	truncations atomic.Int64 // incremented under replaceMu before a truncation changes anything
	truncated   *int64       // lowest truncation offset since TakeTruncated; guarded by replaceMu
}

// Start returns the log start offset, the lowest that Read accepts.
func (l *segmentList) Start() int64 { return l.start.Load() }

// First returns the base offset of the first segment. The offsets from First to Start are deleted
// but still on disk.
func (l *segmentList) First() int64 { return (*l.segments.Load())[0].base }

// End returns the log end offset, the next to be assigned.
func (l *segmentList) End() int64 { return l.end.Load() }

// Size returns the total size of the .log files in bytes.
func (l *segmentList) Size() int64 {
	var size int64
	for _, s := range *l.segments.Load() {
		size += s.size.Load()
	}
	return size
}

// ActiveSize returns the size of the active segment's .log in bytes.
func (l *segmentList) ActiveSize() int64 { return l.active().size.Load() }

// Segments returns the segments in offset order.
func (l *segmentList) Segments() []Segment {
	segs := *l.segments.Load()
	list := make([]Segment, len(segs))
	for i, s := range segs {
		e := s.extent()
		list[i] = Segment{
			Base: s.base, Next: e.next, Size: e.size,
			OffsetIndexSize: int64(s.offsets.entries()) * offsetEntryLen,
			TimeIndexSize:   int64(s.times.entries()) * timeEntryLen,
		}
		if i > 0 {
			list[i-1].Next = s.base
		}
	}
	return list
}

func (l *segmentList) active() *segment {
	segs := *l.segments.Load()
	return segs[len(segs)-1]
}

// segmentAt returns the segment with the given base offset, or nil.
func (l *segmentList) segmentAt(base int64) *segment {
	segs := *l.segments.Load()
	if i := floorSegment(segs, base); i >= 0 && segs[i].base == base {
		return segs[i]
	}
	return nil
}

// floorSegment returns the index of the last segment whose base is at most offset, or -1.
func floorSegment(segs []*segment, offset int64) int {
	n := len(segs)
	if segs[n-1].base <= offset {
		return n - 1
	}
	return sort.Search(n, func(i int) bool { return segs[i].base > offset }) - 1
}

func (l *segmentList) outOfRange(offset int64) error {
	return fmt.Errorf("%s: offset %d, log has [%d, %d): %w",
		l.dir, offset, l.Start(), l.End(), ErrOutOfRange)
}

// setSegments publishes a new segment list. The caller must exclude rolls and rewrites, by holding
// the owner's lock and replaceMu.
func (l *segmentList) setSegments(segs []*segment) { l.segments.Store(&segs) }

// updateSegments atomically applies change to the segment list, so that a roll and a rewrite can
// run concurrently. It may call change more than once.
func (l *segmentList) updateSegments(change func(segs []*segment) []*segment) {
	for {
		old := l.segments.Load()
		segs := change(*old)
		if l.segments.CompareAndSwap(old, &segs) {
			return
		}
	}
}

// countTruncation records a truncation for Truncations and TakeTruncated. The caller must hold
// replaceMu.
func (l *segmentList) countTruncation(offset int64) {
	l.truncations.Add(1)
	if l.truncated == nil || *l.truncated > offset {
		l.truncated = &offset
	}
}

// Truncations returns how often the log has been truncated or reset. A compaction must not commit
// decisions based on truncated records, so it rechecks this count in the final call of
// RewriteOptions.Pace.
func (l *segmentList) Truncations() int64 { return l.truncations.Load() }

// TakeTruncated returns the lowest offset that the log was truncated or reset to since the previous
// call or since Open. ok is false if there was no truncation.
func (l *segmentList) TakeTruncated() (offset int64, ok bool) {
	l.replaceMu.Lock()
	defer l.replaceMu.Unlock()
	least := l.truncated
	l.truncated = nil
	if least == nil {
		return 0, false
	}
	return *least, true
}

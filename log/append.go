package log

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"oncelog/protocol"
)

// Append writes one batch at the end of the log with one system call, after rolling a new segment
// if Kafka's rules require it. The caller must have validated the batch and set its leader epoch
// and its base offset, which must be at or above End. Append does not retain b.
//
// After an error such as a full disk, the log is unchanged except for a roll (Appended.Rolled), and
// the caller may retry. ErrFailed is permanent.
func (l *Log) Append(b protocol.Batch, now time.Time) (Appended, error) {
	if hdr := b.Header(); int(hdr.Size) != len(b) {
		return Appended{}, fmt.Errorf("%s: batch of %d bytes with header %+v: %w",
			l.dir, len(b), hdr, ErrOutOfRange)
	}
	done, _, err := l.AppendRun(b, now)
	return done, err
}

// AppendRun is like Append for one or more complete batches with ascending offsets. It writes the
// leading batches that belong in one segment with one system call, and returns their size. Segments
// and indexes end up as if each batch had been appended alone.
func (l *Log) AppendRun(run []byte, now time.Time) (done Appended, n int, err error) {
	if err := l.dir.writable(); err != nil {
		return done, 0, err
	}
	hdr := protocol.Batch(run).Header()
	if end := l.end.Load(); hdr.BaseOffset < end || hdr.LastOffsetDelta < 0 {
		return done, 0, fmt.Errorf("%s: batch with header %+v at end %d: %w",
			l.dir, hdr, end, ErrOutOfRange)
	}
	if err := l.ensureCreated(); err != nil {
		return done, 0, err
	}
	s := l.active()
	if err := s.loadAppendState(); err != nil {
		return done, 0, err
	}
	if s.shouldRoll(&l.settings, s.fillLevel(), &hdr, now) {
		// The segment does not skip a gap before the batch unless it must. If the write fails, the
		// next batch may come from a leader that has not compacted that gap.
		base := l.end.Load()
		if hdr.LastOffset()-s.base > math.MaxInt32 {
			base = hdr.BaseOffset
		}
		s, err = l.roll(s, base, now)
		if err != nil {
			return done, 0, err
		}
		done.Rolled = true
	}
	if hdr.BaseOffset < s.base {
		return done, 0, l.dir.fail("append", fmt.Errorf("offset %d is below the active segment %d",
			hdr.BaseOffset, s.base))
	}
	e := s.extent()
	done.Segment = s.base
	done.Position = e.size
	n, entries := s.measureRun(&l.settings, run, hdr, now)
	if err := s.reserveEntries(entries); err != nil {
		return done, 0, err
	}
	if err := s.write(run[:n], e.size); err != nil {
		return done, 0, err
	}
	for at := 0; at < n; at += int(hdr.Size) {
		if at > 0 {
			hdr = protocol.Batch(run[at:]).Header()
		}
		s.indexBatch(&e, &hdr, e.size, int64(l.settings.IndexIntervalBytes))
		e.size += int64(hdr.Size)
	}
	e.next = hdr.LastOffset() + 1
	e.tail = hdr.BaseOffset
	e.tailSize = int64(hdr.Size)
	s.publish(e)
	l.end.Store(e.next)
	return done, n, nil
}

// measureRun returns the size of the leading batches of run that need no roll, and the number of
// index entries to reserve for them. hdr is the header of the first batch, which always counts.
func (s *segment) measureRun(
	cfg *Settings, run []byte, hdr protocol.BatchHeader, now time.Time,
) (n, entries int) {
	f := s.fillLevel()
	sinceEntry := s.sinceEntry
	if f.size == 0 {
		f.firstTime = hdr.MaxTimestamp
	}
	for {
		if sinceEntry > int64(cfg.IndexIntervalBytes) {
			// The time index may get no entry. Counting one only ends the run early.
			entries++
			f.offsets++
			f.times++
			sinceEntry = 0
		}
		n += int(hdr.Size)
		f.size += int64(hdr.Size)
		sinceEntry += int64(hdr.Size)
		if n == len(run) || entries == maxTailEntries {
			return n, entries
		}
		hdr = protocol.Batch(run[n:]).Header()
		if s.shouldRoll(cfg, f, &hdr, now) {
			return n, entries
		}
	}
}

// write writes b at pos, the end of the segment. If the write fails, it truncates the partial data.
func (s *segment) write(b []byte, pos int64) error {
	h, err := s.data.acquire(0)
	if err != nil {
		return err
	}
	defer h.release()
	_, err = h.WriteAt(b, pos)
	if err == nil {
		return nil
	}
	if cutErr := h.Truncate(pos); cutErr != nil {
		return s.dir.fail("truncation after a failed write", errors.Join(err, cutErr))
	}
	return err
}

// A fillLevel is the state of a segment that decides when it rolls.
type fillLevel struct {
	size           int64
	firstTime      int64
	offsets, times int // index entries
}

func (s *segment) fillLevel() fillLevel {
	return fillLevel{s.size.Load(), s.firstTime, s.offsets.entries(), s.times.entries()}
}

// shouldRoll reports whether the batch needs a new segment when s is filled to f. It does if it
// would exceed segment.bytes, the segment is too old, an index is full, or its last offset relative
// to the segment's base overflows an int32. An empty segment rolls only for the last reason.
func (s *segment) shouldRoll(
	cfg *Settings, f fillLevel, hdr *protocol.BatchHeader, now time.Time,
) bool {
	if hdr.LastOffset()-s.base > math.MaxInt32 {
		return true
	}
	if f.size == 0 {
		return false
	}
	// As in Kafka, the age comes from batch timestamps if the first batch has one.
	age := hdr.MaxTimestamp - f.firstTime
	if f.firstTime < 0 {
		age = now.UnixMilli() - s.created
	}
	indexBytes := int(cfg.SegmentIndexBytes)
	return f.size > int64(cfg.SegmentBytes)-int64(hdr.Size) ||
		age > cfg.SegmentMs-s.jitter ||
		f.offsets >= indexBytes/offsetEntryLen || f.times >= indexBytes/timeEntryLen-1
}

// Roll starts a new segment at the end of the log, unless the active segment is empty. It returns
// the base offset of the segment that is active afterwards.
func (l *Log) Roll(now time.Time) (base int64, rolled bool, err error) {
	if err := l.dir.writable(); err != nil {
		return 0, false, err
	}
	s := l.active()
	if s.size.Load() == 0 {
		return s.base, false, nil
	}
	if err := s.loadAppendState(); err != nil {
		return s.base, false, err
	}
	next, err := l.roll(s, l.end.Load(), now)
	if err != nil {
		return s.base, false, err
	}
	return next.base, true, nil
}

// roll seals the indexes of old and creates a new active segment at base. On error, old stays
// active.
func (l *Log) roll(old *segment, base int64, now time.Time) (*segment, error) {
	if err := old.sealIndexes(); err != nil {
		return nil, err
	}
	// If nothing was appended since Open, the checkpoint may already cover all of old. Recovery
	// trusts its indexes as soon as another segment follows, so they must be durable first.
	if base <= l.trustedBelow {
		if err := old.syncIndexes(); err != nil {
			return nil, err
		}
	}
	if l.allowsGaps != nil && l.allowsGaps() {
		if err := l.Flush(l.end.Load()); err != nil {
			return nil, err
		}
	}
	s := l.newSegment(base, now.UnixMilli())
	if err := l.dir.createSegment(s); err != nil {
		return nil, err
	}
	// A follower may append after an offset gap. The old segment extends to the new base, so its
	// cached last batch must not be returned for offsets in the gap.
	e := old.extent()
	e.next = base
	e.tailSize = 0
	old.publish(e)
	l.updateSegments(func(segs []*segment) []*segment { return append(slices.Clip(segs), s) })
	return s, nil
}

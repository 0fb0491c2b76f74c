package log

import (
	"io"

	"oncelog/internal/vfs"
)

// A recovery point inside a segment guarantees that the batches and index entries below it are
// durable (see AdvanceRecoveryPoint). Recovery keeps those entries and uses the last one to find
// the batch at the recovery point, where it resumes scanning. If the entry does not lead to that
// batch, recovery scans the whole segment.

// trustedPrefix returns the part of s that needs no scan, and keeps the index entries of that part.
// It returns empty if the whole segment must be scanned.
func (o *opener) trustedPrefix(s *segment, f vfs.File, empty extent) (extent, error) {
	point := o.recovery.RecoveryPoint
	indexed := point > s.base && s.offsets.exists && s.times.exists
	var offsets, times int
	var last, newest entry
	var err error
	if indexed {
		offsets, last, err = s.offsets.entriesBelow(o.dir.fs, point)
		if err == nil {
			times, newest, err = s.times.entriesBelow(o.dir.fs, point)
		}
	}
	s.startReindex()
	if err != nil || offsets == 0 {
		return empty, err
	}
	from := empty
	if times > 0 {
		from.maxTime = newest.time
		from.maxTimeOffset = newest.offset
	}
	found, firstTime, err := s.walkTo(f, point, last, from)
	switch {
	case err == io.EOF || err != nil && isBadData(err):
		return empty, nil
	case err != nil:
		return empty, err
	}
	s.offsets.reset(offsets)
	s.times.reset(times)
	s.firstTime = firstTime
	s.sinceEntry = found.size - last.position
	if times > 0 {
		s.lastTime = newest.time
	}
	s.indexed = point
	return found, nil
}

// walkTo reads from the index entry at to the batch that contains offset. It returns the extent
// before that batch and the timestamp of the segment's first batch. It returns io.EOF if the entry
// is wrong or the segment ends before offset.
func (s *segment) walkTo(
	f vfs.File, offset int64, at entry, e extent,
) (found extent, firstTime int64, err error) {
	block := blockPool.Get().(*[blockLen]byte)
	defer blockPool.Put(block)
	w := walker{f: f, end: s.size.Load(), buf: block[:]}
	first, _, err := w.next()
	if err != nil {
		return e, 0, err
	}
	w.pos = at.position
	w.bufLen = 0
	for n := 0; ; n++ {
		hdr, pos, err := w.next()
		switch {
		case err == io.EOF && n > 0 && e.next >= offset:
			return e, first.MaxTimestamp, nil
		case err != nil:
			return e, 0, err
		case n == 0 && hdr.LastOffset() != at.offset, hdr.BaseOffset < e.next:
			return e, 0, io.EOF
		case hdr.LastOffset() >= offset:
			return e, first.MaxTimestamp, nil
		}
		if hdr.MaxTimestamp > e.maxTime {
			e.maxTime = hdr.MaxTimestamp
			e.maxTimeOffset = hdr.LastOffset()
		}
		e.size = pos + int64(hdr.Size)
		e.next = hdr.LastOffset() + 1
	}
}

// beginReplay calls Replay.Begin if s is the first scanned segment.
func (o *opener) beginReplay(s *segment, from extent) error {
	if o.recovery.Replay == nil || o.replaying || o.recovery.Clean {
		return nil
	}
	o.replaying = true
	size := s.size.Load()
	s.publish(from)
	o.log.start.Store(o.log.First())
	o.log.end.Store(from.next)
	err := o.recovery.Replay.Begin(o.log, o.report.Others, from.next)
	from.size = size
	s.publish(from)
	return err
}

// endReplay calls Replay.End if s was scanned.
func (o *opener) endReplay(s *segment, e extent, scanned bool) error {
	if !scanned || !o.replaying {
		return nil
	}
	return o.recovery.Replay.End(Segment{Base: s.base, Next: e.next, Size: e.size})
}

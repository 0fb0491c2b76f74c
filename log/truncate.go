package log

import (
	"errors"
	"slices"
	"time"
)

// TruncateTo durably removes everything at or above offset and returns the removed segments. A
// batch that straddles offset is removed entirely, so the log may end below offset. Before the next
// append, the owner must discard state derived from the removed offsets and checkpoint the recovery
// point.
//
// Any error but ErrClosed leaves the log failed.
func (l *Log) TruncateTo(offset int64, now time.Time) ([]Removed, error) {
	if err := l.dir.writable(); err != nil {
		return nil, err
	}
	if offset >= l.end.Load() {
		return nil, nil
	}
	if floorSegment(*l.segments.Load(), offset) < 0 {
		return l.ResetTo(offset, now)
	}
	l.replaceMu.Lock()
	defer l.replaceMu.Unlock()
	l.countTruncation(offset)
	segs := *l.segments.Load()
	i := floorSegment(segs, offset)
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	if err := segs[i].loadAppendState(); err != nil {
		return nil, l.dir.fail("truncate", err)
	}
	// Lower the end first, so that no new read starts above it.
	l.end.Store(offset)
	l.start.Store(min(l.start.Load(), offset))
	l.lowerSyncPoints(offset)
	l.setSegments(segs[: i+1 : i+1])
	removed, err := l.dir.retireAll(segs[i+1:], (*segment).retire)
	if err == nil {
		err = l.truncateActive(segs[i], offset, now)
	}
	if err != nil {
		return removed, l.dir.fail("truncate", err)
	}
	*l.truncated = min(*l.truncated, l.end.Load())
	return removed, nil
}

// truncateActive removes the batches at or above offset from old, the active segment. It replaces
// old with a new segment value, so that concurrent readers notice.
func (l *Log) truncateActive(old *segment, offset int64, now time.Time) error {
	h, err := old.data.acquire(0)
	if err != nil {
		return err
	}
	defer h.release()
	e := old.extent()
	hdr, pos, ok, err := old.find(h, offset, e)
	if err != nil {
		return err
	}
	e.tailSize = 0
	if ok {
		e.size = pos
		e.next = min(offset, hdr.BaseOffset)
	} else {
		e.next = offset
	}
	entries := [2]int{}
	for k, x := range []*index{&old.offsets, &old.times} {
		_, last, err := x.floor(byOffset, offset-1)
		if err != nil {
			return err
		}
		entries[k] = last + 1
		// The new segment takes over the files, but not their descriptors.
		if err := errors.Join(x.flush(), x.syncIfOpen()); err != nil {
			return err
		}
	}
	s := l.newSegment(old.base, old.created)
	s.firstTime = old.firstTime
	s.indexed = min(old.indexed, e.next)
	if e.size == 0 {
		s.created = now.UnixMilli()
		s.firstTime = unknownTime
	}
	for k, x := range []*index{&s.offsets, &s.times} {
		x.exists = true
		x.needsTrim = true
		x.reset(entries[k])
	}
	if err := s.initTruncated(e); err != nil {
		return err
	}
	// Publish the new segment before marking the old one removed, so that a retry finds it. Do both
	// before the file changes, so that no reader attributes new data to the old segment.
	segs := slices.Clone(*l.segments.Load())
	segs[len(segs)-1] = s
	l.setSegments(segs)
	old.removed.Store(true)
	l.end.Store(e.next)
	l.start.Store(min(l.start.Load(), e.next))
	l.lowerSyncPoints(e.next)
	l.recoveryPoint.Store(min(l.recoveryPoint.Load(), s.safeRecoveryPoint(e.next)))
	old.drop()
	// Truncate the .log first. Recovery detects index entries beyond its end, but not missing
	// entries.
	if err := errors.Join(h.Truncate(e.size), h.Sync()); err != nil {
		return err
	}
	if err := errors.Join(s.offsets.write(), s.times.write()); err != nil {
		return err
	}
	return errors.Join(s.offsets.sync(), s.times.sync())
}

// initTruncated recomputes the timestamps of a truncated segment and publishes e.
func (s *segment) initTruncated(e extent) error {
	found := extent{maxTime: noTime, maxTimeOffset: s.base}
	s.lastTime = noTime
	from := entry{}
	last, ok, err := s.times.last()
	if err != nil {
		return err
	}
	if ok {
		found.maxTime = last.time
		found.maxTimeOffset = last.offset
		s.lastTime = last.time
		from, _, err = s.offsets.floor(byOffset, last.offset)
		if err != nil {
			return err
		}
	}
	// Batches after the last time index entry may have greater timestamps.
	found, err = s.scanMaxTime(found, from, e)
	if err != nil {
		return err
	}
	e.maxTime = found.maxTime
	e.maxTimeOffset = found.maxTimeOffset
	s.publish(e)
	s.loaded = true
	return nil
}

// ResetTo durably removes all segments. The log is then empty and starts at offset, which may be
// above or below its old range. If offset is the log's end and the log can roll, a kill during the
// call does not lower the end: the replica may be in sync, and be elected.
func (l *Log) ResetTo(offset int64, now time.Time) ([]Removed, error) {
	if offset == l.end.Load() {
		_, _, _ = l.Roll(now) // on a full disk, the removal has to come first
	}
	if err := l.dir.writable(); err != nil {
		return nil, err
	}
	l.replaceMu.Lock()
	defer l.replaceMu.Unlock()
	l.countTruncation(offset)
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	if l.notCreated {
		l.initEmpty(offset, now)
		return nil, nil
	}
	segs := *l.segments.Load()
	l.start.Store(offset)
	if offset == l.end.Swap(offset) && offset == l.active().base {
		return l.keepOnlyActive(segs)
	}
	l.setSyncPoints(offset)
	s := l.newSegment(offset, now.UnixMilli())
	l.setSegments([]*segment{s})
	removed, err := l.dir.retireAll(segs, (*segment).retire)
	if err == nil {
		err = l.dir.createSegment(s)
	}
	if err == nil {
		err = l.dir.sync()
	}
	if err != nil {
		return removed, l.dir.fail("reset", err)
	}
	return removed, nil
}

// keepOnlyActive durably retires the segments before an empty active one, from the first on.
func (l *Log) keepOnlyActive(segs []*segment) (removed []Removed, err error) {
	last := len(segs) - 1
	l.setSegments(segs[last:])
	err = l.syncSidecars()
	if err == nil { // as in RemoveBefore
		err = l.dir.sync()
	}
	for i := 0; i < last && err == nil; i++ {
		var one []Removed
		one, err = l.dir.retireAll(segs[i:i+1], (*segment).retire)
		removed = append(removed, one...)
	}
	if err != nil {
		return removed, l.dir.fail("reset", err)
	}
	l.setSyncPoints(segs[last].base)
	return removed, nil
}

// TrimTo raises the log start to offset, for DeleteRecords or to follow a leader. A lower offset
// has no effect. The segments stay until RemoveBefore, and the owner's checkpoint makes the new
// start durable.
func (l *Log) TrimTo(offset int64) error {
	if err := l.dir.writable(); err != nil {
		return err
	}
	if offset > l.end.Load() {
		return l.outOfRange(offset)
	}
	l.start.Store(max(l.start.Load(), offset))
	return nil
}

// RemoveBefore durably removes the segments before the one at base and raises the log start to
// base. It is the mechanism of retention, and the owner supplies the policy. The recovery point
// does not move. The sidecars are synced first, because they may describe the removed segments.
//
// It returns the removed segments for the owner to unlink, even after a partial failure. The error
// is ErrOutOfRange if no segment starts at base.
func (l *Log) RemoveBefore(base int64) ([]Removed, error) {
	if err := l.dir.writable(); err != nil {
		return nil, err
	}
	l.replaceMu.Lock()
	defer l.replaceMu.Unlock()
	segs := *l.segments.Load()
	n := floorSegment(segs, base)
	if n < 0 || segs[n].base != base {
		return nil, l.outOfRange(base)
	}
	if err := l.syncSidecars(); err != nil {
		return nil, err
	}
	if l.dir.isDirty() {
		if err := l.dir.sync(); err != nil {
			return nil, err
		}
	}
	var removed []Removed
	for i := range n {
		if err := l.dir.syncSegmentChanges(); err != nil {
			return removed, err
		}
		l.start.Store(max(l.start.Load(), segs[i+1].base))
		l.setSegments(segs[i+1:])
		r, err := segs[i].retire()
		removed = append(removed, r)
		if err != nil {
			return removed, l.dir.fail("rename of a removed segment", err)
		}
	}
	return removed, l.dir.syncSegmentChanges()
}

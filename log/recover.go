package log

import (
	"fmt"
	"io"
	"math"
	"slices"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// recover prepares the segments for reads and appends. For trusted segments it only rebuilds
// missing or invalid indexes and finds the end of the log. It scans the others, and truncates the
// log at the first invalid batch or unexpected gap.
func (o *opener) recover(segs []*segment) error {
	scanFrom := len(segs)
	if !o.recovery.Clean {
		scanFrom = max(0, floorSegment(segs, o.recovery.RecoveryPoint))
	}
	last := len(segs) - 1
	for i, s := range segs {
		s.synced = i < scanFrom && i < last
		found, cause, err := o.recoverSegment(s, i >= scanFrom, i == 0, i == last)
		if err != nil {
			return err
		}
		size := s.size.Load()
		lost := i < last && i >= scanFrom && o.lostTail(found.next, segs[i+1].base)
		if lost || found.size < size {
			err := o.checkTruncation(s, found, cause)
			if err == nil {
				err = o.truncateAt(segs, i, found, cause)
			}
			if err == nil {
				err = o.endReplay(s, found, i >= scanFrom)
			}
			return err
		}
		if i < last {
			found.next = segs[i+1].base
		}
		s.publish(found)
		if err := o.endReplay(s, found, i >= scanFrom); err != nil {
			return err
		}
		switch {
		case !s.offsets.rebuilding:
		case i == last && i >= scanFrom && s.offsets.entries() == 0:
			// The segment is too small for an index entry. As for any active segment, the next roll
			// or Close creates its index files.
			s.offsets.rebuilding = false
			s.times.rebuilding = false
		default:
			if err := o.writeIndexes(s, i < scanFrom || o.partlyTrusted(s)); err != nil {
				return err
			}
		}
	}
	return nil
}

// lostTail reports whether a gap between a scanned segment and the next means that the segment lost
// data. Gaps are legitimate below the recovery point and in a compacted log.
func (o *opener) lostTail(end, nextBase int64) bool {
	return end < nextBase && end >= o.recovery.RecoveryPoint && !o.recovery.AllowGaps
}

// truncateAt ends the log after the valid part of segs[i] and salvages valid batches beyond it. It
// removes the later segments first. Otherwise a crash could hide the damage, and the next recovery
// would accept them.
func (o *opener) truncateAt(segs []*segment, i int, found extent, cause error) error {
	o.beforeCut()
	s := segs[i]
	o.report.Cut = &Cut{Offset: found.next, Bytes: s.size.Load() - found.size, Cause: cause}
	if cause == errPartial {
		o.report.Cut.Cause = nil
	}
	if o.report.Cut.Bytes == 0 {
		o.report.Cut.Cause = fmt.Errorf("offsets from %d to %d are missing: %w",
			found.next, segs[i+1].base, ErrCorrupt)
	}
	if err := o.dir.salvageTail(s, found, o.report.Cut); err != nil {
		return err
	}
	o.log.setSegments(segs[: i+1 : i+1])
	removed, err := o.dir.retireAll(segs[i+1:], func(s *segment) (Removed, error) {
		return o.dir.salvageSegment(s, o.report.Cut)
	})
	o.report.Removed = append(o.report.Removed, removed...)
	if err != nil {
		return err
	}
	slices.Sort(o.report.Cut.Kept)
	h, err := s.data.acquire(0)
	if err != nil {
		return err
	}
	err = h.Truncate(found.size)
	h.release()
	if err != nil {
		return err
	}
	s.publish(found)
	return o.writeIndexes(s, o.partlyTrusted(s))
}

// partlyTrusted reports whether s was scanned from its start although it contains the recovery
// point. The next recovery trusts the rebuilt index entries below that point, so they must be
// synced.
func (o *opener) partlyTrusted(s *segment) bool {
	return !o.recovery.Clean && o.recovery.RecoveryPoint > s.base &&
		s.offsets.body.Load().inFile == 0
}

// recoverSegment returns the valid extent of s and, if that ends before the file does, the cause.
// It writes nothing: the index entries of a scanned segment stay in memory (see index.rebuilding).
func (o *opener) recoverSegment(
	s *segment, scan, first, last bool,
) (found extent, cause, err error) {
	found = s.extent()
	indexed := found.size == 0 || s.offsets.exists && s.times.exists
	if scan {
		o.report.Scanned = append(o.report.Scanned, s.base)
	} else if indexed && !first && !last {
		return found, nil, nil
	}
	if found.size == 0 {
		found.next = s.base
		return found, nil, o.recoverEmpty(s, found, scan)
	}
	f, err := s.data.acquire(0)
	if err != nil {
		return found, nil, err
	}
	defer s.closeClean()
	defer f.release()
	if err := s.checkMagic(f); err != nil {
		return found, nil, err
	}
	if scan {
		return o.recoverUntrusted(s, f)
	}
	return o.recoverTrusted(s, f, indexed, last)
}

// recoverEmpty prepares a segment without batches. Its index entries, if any, are stale.
func (o *opener) recoverEmpty(s *segment, e extent, scan bool) error {
	if scan {
		if err := o.beginReplay(s, e); err != nil {
			return err
		}
	}
	s.loaded = true
	s.lastTime = noTime
	if s.offsets.needsTrim || s.times.needsTrim || s.offsets.entries()+s.times.entries() > 0 {
		s.startReindex()
	}
	return nil
}

// recoverUntrusted scans s from the recovery point and replays its batches.
func (o *opener) recoverUntrusted(s *segment, f *handle) (found extent, cause, err error) {
	found, err = o.trustedPrefix(s, f, s.emptyExtent())
	if err == nil {
		err = o.beginReplay(s, found)
	}
	if err != nil {
		return found, nil, err
	}
	interval := int64(o.log.settings.IndexIntervalBytes)
	found, cause, err = s.scan(f, found, interval, o.recovery.Replay)
	if found.next > o.recovery.RecoveryPoint {
		f.dirty.Store(true) // the writes of a killed process may still await writeback
	}
	return found, cause, err
}

// recoverTrusted finds the end of a durable segment, and scans it only if its indexes are unusable.
// Damage is an error, except in the last segment.
func (o *opener) recoverTrusted(
	s *segment, f *handle, indexed, last bool,
) (found extent, cause, err error) {
	if indexed && !last {
		return s.extent(), nil, nil
	}
	if indexed {
		found, err = s.readEnd(f)
		if !isBadData(err) {
			return found, nil, err
		}
	}
	o.report.Scanned = append(o.report.Scanned, s.base)
	s.startReindex()
	found, cause, err = s.scan(f, s.emptyExtent(), int64(o.log.settings.IndexIntervalBytes), nil)
	if err == nil && cause == nil {
		o.report.Rebuilt = append(o.report.Rebuilt, o.rebuildReason(s, indexed))
	} else if err == nil && !last {
		err = fmt.Errorf("%s below the recovery point: %w", s.data.path(), cause)
	}
	return found, cause, err
}

// rebuildReason describes why the indexes of a trusted segment were rebuilt. indexed is set if both
// files existed with plausible sizes.
func (o *opener) rebuildReason(s *segment, indexed bool) Rebuilt {
	if indexed {
		return Rebuilt{s.base, ExtIndex + " does not match the log"}
	}
	for _, r := range o.badIndexes {
		if r.Base == s.base {
			return r
		}
	}
	missing := ExtIndex
	if s.offsets.exists {
		missing = ExtTimeIndex
	}
	return Rebuilt{s.base, missing + " is missing"}
}

// readEnd finds the end of a cleanly closed segment by reading forward from its last index entry.
func (s *segment) readEnd(f vfs.File) (extent, error) {
	e := s.extent()
	from, ok, err := s.offsets.last()
	if err != nil {
		return e, err
	}
	block := blockPool.Get().(*[blockLen]byte)
	defer blockPool.Put(block)
	w := walker{f: f, pos: from.position, end: e.size, buf: block[:]}
	e.next = s.base
	for first := true; ; first = false {
		hdr, _, err := w.next()
		switch {
		case err == io.EOF && !(first && ok):
			return e, nil
		case err == io.EOF,
			err == nil && hdr.BaseOffset < e.next,
			err == nil && first && ok && hdr.LastOffset() != from.offset:
			return e, fmt.Errorf("%s: invalid batch sequence after the last index entry: %w",
				s.data.path(), ErrCorrupt)
		case err != nil:
			return e, err
		}
		e.next = hdr.LastOffset() + 1
	}
}

// scan validates and indexes the batches that follow the extent from, and passes each to replay,
// which may be nil. It returns the valid extent and the defect that ended the scan. cause is nil if
// the scan reached the end of the file.
func (s *segment) scan(
	f vfs.File, from extent, interval int64, replay Replay,
) (found extent, cause, err error) {
	buf := copyPool.Get().(*[copyLen]byte)
	defer copyPool.Put(buf)
	w := walker{f: f, pos: from.size, end: s.size.Load(), buf: buf[:]}
	found = from
	var hdr protocol.BatchHeader // escapes through replay, so allocate it once
	for {
		var b protocol.Batch
		hdr, b, err = w.checkNext()
		switch {
		case err == io.EOF:
			s.sinceEntry = 0 // as in a newly opened segment
			return found, nil, nil
		case err == nil && (hdr.BaseOffset < found.next || hdr.LastOffset()-s.base > math.MaxInt32):
			// The CRC does not cover the base offset.
			err = fmt.Errorf("batch at %d has base offset %d, at least %d expected: %w",
				found.size, hdr.BaseOffset, found.next, ErrCorrupt)
		}
		if err != nil && isBadData(err) {
			s.sinceEntry = 0
			return found, err, nil
		}
		if err != nil {
			return found, nil, err
		}
		if err := s.reserve(interval); err != nil {
			return found, nil, err
		}
		if replay != nil {
			if err := replay.Batch(s.base, &hdr, b); err != nil {
				return found, nil, err
			}
		}
		s.indexBatch(&found, &hdr, found.size, interval)
		found.size += int64(hdr.Size)
		found.next = hdr.LastOffset() + 1
	}
}

// writeIndexes writes the indexes of a scanned segment, and syncs them if any part of the segment
// is trusted. In that case it removes the old .index first and writes the new one last, because its
// presence marks the segment as indexed.
func (o *opener) writeIndexes(s *segment, trusted bool) error {
	defer s.closeClean()
	if trusted && s.offsets.exists {
		s.offsets.drop()
		if err := o.dir.fs.Remove(s.offsets.path()); err != nil {
			return err
		}
		s.offsets.exists = false
		if err := o.dir.sync(); err != nil {
			return err
		}
	}
	if err := s.sealIndexes(); err != nil || !trusted {
		return err
	}
	if err := s.syncIndexes(); err != nil {
		return err
	}
	return o.dir.sync()
}

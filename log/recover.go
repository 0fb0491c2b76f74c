package log

import (
	"fmt"
	"io"
	"math"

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
			s.offsets.rebuilding, s.times.rebuilding = false, false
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
	if err := o.salvageTail(s, found, o.report.Cut); err != nil {
		return err
	}
	o.log.setSegments(segs[: i+1 : i+1])
	removed, err := o.salvageSegments(segs[i+1:], o.report.Cut)
	o.report.Removed = append(o.report.Removed, removed...)
	if err != nil {
		return err
	}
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
	if !scan && indexed && !first && !last {
		return found, nil, nil
	}
	if scan {
		o.report.Scanned = append(o.report.Scanned, s.base)
	}
	if found.size == 0 {
		found.next = s.base
		if scan {
			if err := o.beginReplay(s, found); err != nil {
				return found, nil, err
			}
		}
		s.loaded, s.lastTime = true, noTime
		if s.offsets.needsTrim || s.times.needsTrim || s.offsets.entries() > 0 ||
			s.times.entries() > 0 {
			s.startReindex()
		}
		return found, nil, nil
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
	if !scan && indexed {
		if !last {
			return found, nil, nil
		}
		end, err := s.readEnd(f)
		if err == nil || !isBadData(err) {
			return end, nil, err
		}
	}
	if !scan {
		o.report.Scanned = append(o.report.Scanned, s.base)
	}
	from := s.emptyExtent()
	if !scan {
		s.startReindex()
	} else {
		if from, err = o.trustedPrefix(s, f, from); err != nil {
			return found, nil, err
		}
		if err = o.beginReplay(s, from); err != nil {
			return found, nil, err
		}
	}
	var visit batchVisitor
	if scan && o.recovery.Replay != nil {
		visit = func(h *protocol.BatchHeader, b protocol.Batch) error {
			return o.recovery.Replay.Batch(s.base, h, b)
		}
	}
	found, cause, err = s.scan(f, from, int64(o.log.settings.IndexIntervalBytes), visit)
	if scan && found.next > o.recovery.RecoveryPoint {
		f.dirty.Store(true) // the writes of a killed process may still await writeback
	}
	if err == nil && cause != nil && !scan && !last {
		err = fmt.Errorf("%s below the recovery point: %w", s.data.path(), cause)
	}
	if err == nil && cause == nil && !scan {
		o.report.Rebuilt = append(o.report.Rebuilt, o.rebuildReason(s, indexed))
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

// A batchVisitor receives a scanned batch. b is nil if the batch exceeds the scan buffer.
type batchVisitor func(h *protocol.BatchHeader, b protocol.Batch) error

// scan validates and indexes the batches that follow the extent from, and passes each to visit,
// which may be nil. It returns the valid extent and the defect that ended the scan. cause is nil if
// the scan reached the end of the file.
func (s *segment) scan(
	f vfs.File, from extent, interval int64, visit batchVisitor,
) (found extent, cause, err error) {
	buf := copyPool.Get().(*[copyLen]byte)
	defer copyPool.Put(buf)
	w := walker{f: f, pos: from.size, end: s.size.Load(), buf: buf[:]}
	found = from
	var hdr protocol.BatchHeader // escapes through visit, so allocate it once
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
		if visit != nil {
			if err := visit(&hdr, b); err != nil {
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
		if err := o.log.fs.Remove(s.offsets.path()); err != nil {
			return err
		}
		s.offsets.exists = false
		if err := o.log.syncDir(); err != nil {
			return err
		}
	}
	if err := s.sealIndexes(); err != nil || !trusted {
		return err
	}
	if err := s.syncIndexes(); err != nil {
		return err
	}
	return o.log.syncDir()
}

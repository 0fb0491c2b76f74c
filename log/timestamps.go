package log

import (
	"errors"
	"fmt"
	"io"
	"math"

	"oncelog/protocol"
)

// LargestTimestamp returns the greatest timestamp in the segment at base, in milliseconds, for
// time-based retention. If the segment has no timestamps, it returns the modification time of the
// .log. The error is ErrOutOfRange if there is no such segment.
func (l *segmentList) LargestTimestamp(base int64) (int64, error) {
	s := l.segmentAt(base)
	if s == nil {
		return 0, l.outOfRange(base)
	}
	e, err := s.loadMaxTime()
	if err != nil {
		return 0, s.readError(err)
	}
	if e.maxTime >= 0 {
		return e.maxTime, nil
	}
	return l.LastModified(base)
}

// LastModified returns when the .log of the segment at base was last written, in milliseconds. The
// error is ErrOutOfRange if there is no such segment.
func (l *segmentList) LastModified(base int64) (int64, error) {
	s := l.segmentAt(base)
	if s == nil {
		return 0, l.outOfRange(base)
	}
	st, err := s.dir.fs.Stat(s.data.path())
	if err != nil {
		return 0, s.readError(err)
	}
	return st.ModTime().UnixMilli(), nil
}

// LargestKnownTimestamp returns the greatest timestamp, or -1, and the base of its segment. It does
// no I/O, so it covers only the segments that were written, recovered or asked for their largest
// timestamp since the log was opened.
func (l *segmentList) LargestKnownTimestamp() (timestamp, base int64) {
	timestamp = noTime
	for _, s := range *l.segments.Load() {
		if t := s.maxTime.Load(); t > timestamp {
			timestamp = t
			base = s.base
		}
	}
	return timestamp, base
}

// FirstTimestamp returns the greatest timestamp of the first batch in the segment at base, in
// milliseconds, or -1 if there is none. Time-based compaction uses it. The error is ErrOutOfRange
// if there is no such segment.
func (l *segmentList) FirstTimestamp(base int64) (int64, error) {
	s := l.segmentAt(base)
	if s == nil {
		return 0, l.outOfRange(base)
	}
	e := s.extent()
	if e.size == 0 {
		return noTime, nil
	}
	h, err := s.data.acquire(0)
	if err != nil {
		return 0, s.readError(err)
	}
	defer h.release()
	hdr, _, ok, err := s.findFrom(h, entry{}, s.base, e)
	if err != nil || !ok {
		return noTime, s.readError(err)
	}
	return hdr.MaxTimestamp, nil
}

// MaxTimestamp returns the first record with the greatest timestamp in the log. ok is false if the
// log has no records. As in Kafka, records below the log start count while their segment exists,
// and a log without timestamps yields its first record with timestamp -1.
func (l *segmentList) MaxTimestamp() (found TimestampOffset, ok bool, err error) {
	err = l.retryStale(func() (err error) {
		found, ok, err = l.maxTimestamp()
		return err
	})
	return found, ok, err
}

func (l *segmentList) maxTimestamp() (TimestampOffset, bool, error) {
	var best *segment
	var bestExtent extent
	for _, s := range *l.segments.Load() {
		e, err := s.loadMaxTime()
		if err != nil {
			return TimestampOffset{}, false, s.readError(err)
		}
		if e.size > 0 && (best == nil || e.maxTime > bestExtent.maxTime) {
			best = s
			bestExtent = e
		}
	}
	if best == nil {
		return TimestampOffset{}, false, nil
	}
	found, ok, err := best.search(bestExtent, bestExtent.maxTimeOffset, bestExtent.maxTime, 0)
	return found, ok, best.readError(err)
}

// OffsetAt returns the first record at or above the log start whose timestamp is at least ts
// milliseconds. ok is false if there is none. The caller must check that the record is visible to
// the consumer.
func (l *segmentList) OffsetAt(ts int64) (found TimestampOffset, ok bool, err error) {
	err = l.retryStale(func() (err error) {
		found, ok, err = l.offsetAt(ts)
		return err
	})
	return found, ok, err
}

func (l *segmentList) offsetAt(ts int64) (TimestampOffset, bool, error) {
	segs := *l.segments.Load()
	start := l.start.Load()
	for i := max(0, floorSegment(segs, start)); i < len(segs); i++ {
		s := segs[i]
		e, err := s.loadMaxTime()
		if err != nil {
			return TimestampOffset{}, false, s.readError(err)
		}
		if e.maxTime < ts || e.size == 0 {
			continue
		}
		hint, n, err := s.times.floor(byTime, ts)
		if err != nil && !errors.Is(err, ErrCorrupt) {
			return TimestampOffset{}, false, s.readError(err)
		}
		from := start
		if err == nil && n >= 0 && hint.offset < e.next {
			from = max(start, hint.offset)
		}
		found, ok, err := s.search(e, from, ts, start)
		if ok || err != nil {
			return found, ok, s.readError(err)
		}
	}
	return TimestampOffset{}, false, nil
}

// search returns the first record with a timestamp of at least ts and an offset of at least
// minOffset. It starts at the batch that contains offset from.
func (s *segment) search(e extent, from, ts, minOffset int64) (TimestampOffset, bool, error) {
	h, err := s.data.acquire(0)
	if err != nil {
		return TimestampOffset{}, false, err
	}
	defer h.release()
	_, pos, ok, err := s.find(h, from, e)
	if err != nil || !ok {
		return TimestampOffset{}, false, err
	}
	block := blockPool.Get().(*[blockLen]byte)
	defer blockPool.Put(block)
	w := walker{f: h.File, pos: pos, end: e.size, buf: block[:]}
	for {
		hdr, pos, err := w.next()
		if err == io.EOF {
			return TimestampOffset{}, false, nil
		}
		if err != nil {
			return TimestampOffset{}, false, fmt.Errorf("%s: %w", s.data.path(), err)
		}
		if hdr.MaxTimestamp < ts || hdr.LastOffset() < minOffset {
			continue
		}
		b := make(protocol.Batch, hdr.Size)
		if n, err := h.ReadAt(b, pos); n < len(b) {
			return TimestampOffset{}, false, fmt.Errorf("%s at %d: %w",
				s.data.path(), pos, unexpectedEOF(err))
		}
		if s.removed.Load() {
			return TimestampOffset{}, false, errStale
		}
		if found, ok, err := SearchBatch(b, ts, minOffset); ok || err != nil {
			return found, ok, err
		}
	}
}

var errFound = errors.New("found")

// SearchBatch returns the first record of b with at least the timestamp ts and the offset
// minOffset.
func SearchBatch(
	b protocol.Batch, ts, minOffset int64,
) (found TimestampOffset, ok bool, err error) {
	hdr := b.Header()
	err = b.Walk(math.MaxInt32, func(r protocol.RecordInfo) error {
		offset := hdr.BaseOffset + int64(r.OffsetDelta)
		timestamp := hdr.Timestamp(r.TimestampDelta)
		if timestamp < ts || offset < minOffset {
			return nil
		}
		found = TimestampOffset{Offset: offset, Timestamp: timestamp, LeaderEpoch: hdr.LeaderEpoch}
		return errFound
	})
	if err == errFound {
		return found, true, nil
	}
	if err != nil {
		err = fmt.Errorf("records of batch %d: %w: %w", hdr.BaseOffset, ErrCorrupt, err)
	}
	return TimestampOffset{}, false, err
}

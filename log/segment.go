package log

import (
	"errors"
	"fmt"
	"io"
	"math"
	"sync/atomic"

	"oncelog/protocol"
)

const (
	noTime      = -1            // Kafka's value for a missing timestamp
	unknownTime = math.MinInt64 // not read from the disk yet
)

// A segment is one .log and its indexes. The log's writer modifies it. Readers access it through
// extent and the index bodies, and may retain it indefinitely. Once removed is set, they must
// discard what they read and retry with the current segment list.
type segment struct {
	dir      *directory
	base     int64
	data     file // .log
	offsets  index
	times    index
	removed  atomic.Bool
	badIndex atomic.Bool // a read found a wrong entry in the offset index
	synced   bool        // the segment and its indexes are durable; guarded by syncer.syncMu
	indexed  int64       // index entries below this offset are durable; guarded by syncer.syncMu
	written  int64       // position that WriteOut has reached; guarded by syncer.syncMu

	// The current extent, protected by a sequence lock.
	version                            atomic.Uint32 // odd during an update
	size, next, maxTime, maxTimeOffset atomic.Int64
	tail, tailSize                     atomic.Int64

	// Owned by the writer.
	created    int64 // Unix milliseconds
	firstTime  int64 // MaxTimestamp of the first batch; unknownTime if not loaded or empty
	sinceEntry int64 // bytes appended since the last index entry or since Open
	jitter     int64 // how many milliseconds early the segment rolls by age
	lastTime   int64 // timestamp of the last time index entry; valid once loaded
	loaded     bool  // the state that appends need is in memory
}

// An extent is a consistent snapshot of the end of a segment.
type extent struct {
	size          int64 // of the .log
	next          int64 // base of the next segment, or the offset after the last batch
	maxTime       int64 // greatest timestamp, noTime, or unknownTime
	maxTimeOffset int64 // last offset of the first batch with maxTime
	tail          int64 // base offset of the last batch, which most fetches ask for
	tailSize      int64 // size of the last batch; 0 if tail is unknown
}

func newSegment(d *directory, base, now int64) *segment {
	s := &segment{dir: d, base: base, created: now, firstTime: unknownTime, indexed: base}
	s.data = file{segment: s, ext: ExtLog}
	s.offsets = index{file: file{segment: s, ext: ExtIndex}, width: offsetEntryLen}
	s.times = index{file: file{segment: s, ext: ExtTimeIndex}, width: timeEntryLen}
	s.offsets.reset(0)
	s.times.reset(0)
	s.publish(s.emptyExtent())
	return s
}

// emptyExtent returns the extent of the segment before its first batch.
func (s *segment) emptyExtent() extent {
	return extent{next: s.base, maxTime: noTime, maxTimeOffset: s.base}
}

func (s *segment) extent() extent {
	for {
		v := s.version.Load()
		e := extent{
			s.size.Load(), s.next.Load(), s.maxTime.Load(), s.maxTimeOffset.Load(), s.tail.Load(),
			s.tailSize.Load(),
		}
		if v&1 == 0 && s.version.Load() == v {
			return e
		}
	}
}

func (s *segment) publish(e extent) {
	s.version.Add(1)
	s.size.Store(e.size)
	s.next.Store(e.next)
	s.maxTime.Store(e.maxTime)
	s.maxTimeOffset.Store(e.maxTimeOffset)
	s.tail.Store(e.tail)
	s.tailSize.Store(e.tailSize)
	s.version.Add(1)
}

func (s *segment) files() [3]*file { return [3]*file{&s.data, &s.offsets.file, &s.times.file} }

func (s *segment) drop() {
	for _, f := range s.files() {
		f.drop()
	}
}

// closeClean closes the segment's files that have no unsynced writes.
func (s *segment) closeClean() {
	for _, f := range s.files() {
		if h := f.current.Load(); h != nil {
			s.dir.files.tryClose(h)
		}
	}
}

// locate is like find, but returns the size of the batch. It needs no I/O for the last appended
// batch.
func (s *segment) locate(h *handle, offset int64, e extent) (pos, size int64, ok bool, err error) {
	if e.tailSize > 0 && offset >= e.tail && offset < e.next {
		return e.size - e.tailSize, e.tailSize, true, nil
	}
	hdr, pos, ok, err := s.find(h, offset, e)
	return pos, int64(hdr.Size), ok, err
}

// find returns the first batch in e whose last offset is at least offset. ok is false if there is
// none. The offset index is only a hint: if an entry is wrong, find scans from the start of the
// segment.
func (s *segment) find(
	h *handle, offset int64, e extent,
) (hdr protocol.BatchHeader, pos int64, ok bool, err error) {
	from, i, err := s.offsets.floor(byOffset, offset)
	if err == nil && i >= 0 && from.position == 0 {
		err = fmt.Errorf("%s: entry %d has position 0: %w", s.offsets.path(), i, ErrCorrupt)
	}
	if err == nil {
		hdr, pos, ok, err = s.findFrom(h, from, offset, e)
	}
	if err != nil && isBadData(err) && !s.removed.Load() {
		hdr, pos, ok, err = s.findFrom(h, entry{}, offset, e)
		if err == nil && !s.removed.Load() {
			s.markBadIndex()
		}
	}
	return hdr, pos, ok, err
}

func (s *segment) findFrom(
	h *handle, from entry, offset int64, e extent,
) (hdr protocol.BatchHeader, pos int64, ok bool, err error) {
	block := blockPool.Get().(*[blockLen]byte)
	defer blockPool.Put(block)
	w := walker{f: h.File, pos: from.position, end: e.size, buf: block[:]}
	if from.position > 0 {
		hdr, pos, err = w.next()
		if err == io.EOF || err == nil && hdr.LastOffset() != from.offset {
			err = fmt.Errorf("%s: no batch with last offset %d at position %d: %w",
				s.offsets.path(), from.offset, from.position, ErrCorrupt)
		}
		if err != nil {
			return hdr, pos, false, err
		}
		if from.offset == offset {
			return hdr, pos, true, nil
		}
	}
	for {
		hdr, pos, err = w.next()
		switch {
		case err == io.EOF:
			return hdr, pos, false, nil
		case err == errPartial:
			return hdr, pos, false, fmt.Errorf("%s: batch at %d: %w: %w",
				s.data.path(), pos, ErrCorrupt, err)
		case err != nil:
			return hdr, pos, false, fmt.Errorf("%s: %w", s.data.path(), err)
		case hdr.LastOffset() >= offset:
			return hdr, pos, true, nil
		}
	}
}

// A boundary caches the position of an offset in a segment's .log. Many readers share an upper
// bound such as the high watermark, and only the first has to search for it.
type boundary struct {
	segment          *segment
	offset, position int64
}

// position returns the position of the first batch that ends at or above offset, or the size of the
// segment. It caches the result in directory.bound.
func (s *segment) position(h *handle, offset int64, e extent) (int64, error) {
	switch {
	case offset <= s.base:
		return 0, nil
	case offset >= e.next:
		return e.size, nil
	}
	if b := s.dir.bound.Load(); b != nil && b.segment == s && b.offset == offset {
		return b.position, nil
	}
	pos, _, ok, err := s.locate(h, offset, e)
	if err != nil {
		return 0, err
	}
	if !ok {
		return e.size, nil
	}
	s.dir.bound.Store(&boundary{segment: s, offset: offset, position: pos})
	return pos, nil
}

// loadAppendState reads the timestamps that the first append to a reopened segment needs.
func (s *segment) loadAppendState() error {
	if s.loaded {
		return nil
	}
	if _, err := s.loadMaxTime(); err != nil {
		return err
	}
	last, ok, err := s.times.last()
	if err != nil {
		return err
	}
	s.lastTime = noTime
	if ok {
		s.lastTime = last.time
	}
	if err := s.readFirstTime(); err != nil {
		return err
	}
	s.loaded = true
	return nil
}

func (s *segment) readFirstTime() error {
	e := s.extent()
	if s.firstTime != unknownTime || e.size == 0 {
		return nil
	}
	h, err := s.data.acquire(0)
	if err != nil {
		return err
	}
	defer h.release()
	hdr, _, _, err := s.findFrom(h, entry{}, s.base, e)
	if err != nil {
		return err
	}
	s.firstTime = hdr.MaxTimestamp
	return nil
}

// loadMaxTime returns the extent with maxTime filled in. As in Kafka, it trusts the last time index
// entry, which was added when the segment was sealed. If that entry is implausible, it scans the
// segment.
func (s *segment) loadMaxTime() (extent, error) {
	e := s.extent()
	if e.maxTime != unknownTime {
		return e, nil
	}
	found := extent{maxTime: noTime, maxTimeOffset: s.base}
	last, ok, err := s.times.last()
	switch {
	case err != nil && !errors.Is(err, ErrCorrupt):
		return e, err
	// A power loss can leave a zeroed entry.
	case err != nil, ok && (last.time <= 0 || last.offset >= e.next):
		found, err = s.scanMaxTime(found, entry{}, e)
		if err != nil {
			return e, err
		}
	case ok:
		found.maxTime = last.time
		found.maxTimeOffset = last.offset
	}
	s.dir.maxTimeMu.Lock()
	defer s.dir.maxTimeMu.Unlock()
	e = s.extent()
	if e.maxTime == unknownTime {
		e.maxTime = found.maxTime
		e.maxTimeOffset = found.maxTimeOffset
		s.publish(e)
	}
	return e, nil
}

// scanMaxTime raises found.maxTime to the greatest timestamp at or after from.position.
func (s *segment) scanMaxTime(found extent, from entry, e extent) (extent, error) {
	h, err := s.data.acquire(0)
	if err != nil {
		return found, err
	}
	defer h.release()
	block := blockPool.Get().(*[blockLen]byte)
	defer blockPool.Put(block)
	w := walker{f: h.File, pos: from.position, end: e.size, buf: block[:]}
	for {
		hdr, _, err := w.next()
		if err == io.EOF {
			return found, nil
		}
		if err != nil {
			return found, fmt.Errorf("%s: %w", s.data.path(), err)
		}
		if hdr.MaxTimestamp > found.maxTime {
			found.maxTime = hdr.MaxTimestamp
			found.maxTimeOffset = hdr.LastOffset()
		}
	}
}

// indexBatch updates e.maxTime for the batch at pos and adds index entries by Kafka's per-batch
// rule. The caller must have called reserve.
func (s *segment) indexBatch(e *extent, hdr *protocol.BatchHeader, pos int64, interval int64) {
	last := hdr.LastOffset()
	if hdr.MaxTimestamp > e.maxTime {
		e.maxTime = hdr.MaxTimestamp
		e.maxTimeOffset = last
	}
	if s.sinceEntry > interval {
		s.offsets.add(entry{offset: last, position: pos})
		s.addTime(*e)
		s.sinceEntry = 0
	}
	s.sinceEntry += int64(hdr.Size)
	if pos == 0 {
		s.firstTime = hdr.MaxTimestamp
	}
}

// addTime adds e.maxTime to the time index if it exceeds the last entry.
func (s *segment) addTime(e extent) {
	if e.maxTime > s.lastTime {
		s.times.add(entry{time: e.maxTime, offset: e.maxTimeOffset})
		s.lastTime = e.maxTime
	}
}

// reserve makes room for the entries that the next batch may need.
func (s *segment) reserve(interval int64) error {
	if s.sinceEntry <= interval {
		return nil
	}
	return s.reserveEntries(1)
}

func (s *segment) reserveEntries(n int) error {
	if err := s.offsets.reserve(n); err != nil {
		return err
	}
	return s.times.reserve(n)
}

// sealIndexes adds a final time index entry for the greatest timestamp and flushes both indexes. It
// creates no files for an empty segment.
func (s *segment) sealIndexes() error {
	x := &s.offsets
	y := &s.times
	if s.size.Load() == 0 && !x.exists && !x.needsTrim && !y.exists && !y.needsTrim {
		return nil
	}
	if e := s.extent(); s.loaded && e.maxTime > s.lastTime {
		if err := s.times.reserve(1); err != nil {
			return err
		}
		s.addTime(e)
	}
	if err := s.times.flush(); err != nil {
		return err
	}
	return s.offsets.flush()
}

// syncIndexes syncs both index files. An error fails the log.
func (s *segment) syncIndexes() error {
	return errors.Join(s.times.syncOrFail(), s.offsets.syncOrFail())
}

// startReindex empties both indexes. New entries stay in memory until the indexes are flushed.
func (s *segment) startReindex() {
	for _, x := range []*index{&s.offsets, &s.times} {
		x.needsTrim = x.needsTrim || x.exists
		x.rebuilding = true
		x.reset(0)
	}
	s.lastTime = noTime
	s.sinceEntry = 0
	s.loaded = true
}

// retire renames the segment's files to .deleted. The segment must no longer be in the list.
func (s *segment) retire() (Removed, error) {
	e := s.extent()
	r := Removed{Base: s.base, Next: e.next, Size: e.size}
	s.removed.Store(true)
	defer s.drop()
	s.dir.markSegmentsDirty()
	for _, f := range s.files() {
		name := f.path()
		switch err := s.dir.fs.Rename(name, name+SuffixDeleted); {
		case err == nil:
			r.Files = append(r.Files, name+SuffixDeleted)
		case !isNotExist(err):
			return r, err
		}
	}
	return r, nil
}

// readError replaces a non-nil err with errStale or ErrClosed if the read raced with the removal of
// the segment or with Close.
func (s *segment) readError(err error) error {
	switch {
	case err == nil:
		return nil
	case s.removed.Load():
		return errStale
	case s.dir.closed.Load():
		return fmt.Errorf("%s: %w", s.dir, ErrClosed)
	}
	return err
}

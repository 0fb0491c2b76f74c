package log

import (
	"errors"
	"fmt"
	"io"
	"math"
	"sync"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// A Slice is an immutable region of a segment's .log. It starts at a batch boundary, but a size
// limit may truncate its last batch. It keeps the file open until Release, even if the segment is
// removed. The zero Slice is empty.
type Slice struct {
	Pos int64 // of the first byte in the file
	Len int   // in bytes; an empty slice has no file
	// Next is the offset after the last batch. It is 0 if a size limit has ended the slice, until
	// TrimPartialBatch finds it.
	Next int64

	segment *segment
	handle  *handle
}

// File returns the segment's file for use with sendfile, or nil if the slice is empty.
func (s Slice) File() vfs.File {
	if s.handle == nil {
		return nil
	}
	return s.handle.File
}

// ReadAt implements io.ReaderAt. off is relative to the start of the slice.
func (s Slice) ReadAt(p []byte, off int64) (int, error) {
	left := int64(s.Len) - off
	if off < 0 || left <= 0 {
		return 0, io.EOF
	}
	if int64(len(p)) <= left {
		return s.handle.ReadAt(p, s.Pos+off)
	}
	n, err := s.handle.ReadAt(p[:left], s.Pos+off)
	if err == nil {
		err = io.EOF
	}
	return n, err
}

const copyLen = 64 << 10

// copyPool holds buffers for sequential reads and copies.
var copyPool = sync.Pool{New: func() any { return new([copyLen]byte) }}

// WriteTo writes the whole slice to w through a pooled buffer.
func (s Slice) WriteTo(w io.Writer) (int64, error) {
	buf := copyPool.Get().(*[copyLen]byte)
	defer copyPool.Put(buf)
	var done int64
	for done < int64(s.Len) {
		part := buf[:min(copyLen, int64(s.Len)-done)]
		if n, err := s.handle.ReadAt(part, s.Pos+done); n < len(part) {
			return done, fmt.Errorf("%s at %d: %w", s.handle.Name(), s.Pos+done, unexpectedEOF(err))
		}
		n, err := w.Write(part)
		done += int64(n)
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// UpperBound returns an upper bound on the offsets in the slice, with the granularity of the offset
// index. Kafka limits the aborted transactions of a fetch the same way. The bound is the offset of
// the first index entry at or after the end of the slice, or else the end of the segment.
func (s Slice) UpperBound() (int64, error) {
	if s.Len == 0 {
		return 0, nil
	}
	seg := s.segment
	e := seg.extent()
	_, i, err := seg.offsets.floor(byPosition, s.Pos+int64(s.Len)-1)
	if err == nil {
		if b := seg.offsets.body.Load(); i+1 < b.entries() {
			above, err := seg.offsets.at(b, i+1)
			if err == nil {
				return above.offset, nil
			}
		}
	}
	if err != nil && !errors.Is(err, ErrCorrupt) && !seg.removed.Load() {
		return 0, err
	}
	return e.next, nil
}

// TrimPartialBatch shortens the slice to its complete batches. It leaves a slice alone that has
// none or that cannot be read, so that its reader finds the damage.
func (s *Slice) TrimPartialBatch() {
	if s.Len == 0 {
		return
	}
	rest := *s
	if e, _, err := s.segment.offsets.floor(byPosition, s.Pos+int64(s.Len)-1); err == nil &&
		e.position > s.Pos && e.position < s.Pos+int64(s.Len) {
		rest.Pos = e.position
		rest.Len = s.Len - int(e.position-s.Pos)
	}
	end := rest.Pos
	next := int64(0)
	err := rest.Headers(func(h protocol.BatchHeader, _ int) bool {
		end += int64(h.Size)
		next = h.LastOffset() + 1
		return true
	})
	if err == nil && end > s.Pos {
		s.Len = int(end - s.Pos)
		s.Next = next
	}
}

// Stale reports whether the slice's segment has been rewritten, removed or truncated. If so, the
// owner's files for that segment may be gone.
func (s Slice) Stale() bool { return s.segment != nil && s.segment.removed.Load() }

// Release releases the file. It must be called once for each Slice that Read returns, even an empty
// one.
func (s Slice) Release() {
	if s.handle != nil {
		s.handle.release()
	}
}

// errStale means that a segment was replaced or removed during a read.
var errStale = errors.New("segment was replaced")

// maxStaleRetries bounds the attempts of a read. Each attempt fails only if it races with another
// truncation or removal.
const maxStaleRetries = 16

// retryStale calls read until it returns something other than errStale.
func (l *segmentList) retryStale(read func() error) error {
	for range maxStaleRetries {
		if err := read(); err != errStale {
			return err
		}
	}
	return fmt.Errorf("%s: %w too often", l.dir, errStale)
}

// Read returns the batches for a fetch, starting with the one that contains offset from. It
// excludes batches at or above upTo, which is typically the high watermark or the last stable
// offset. A slice never spans segments.
//
// The slice has at most maxBytes, so its last batch may be partial. If the first batch alone
// exceeds maxBytes, Read returns that whole batch if minOne is set, and an empty slice otherwise.
//
// Read returns ErrOutOfRange if from is below the log start or above the log end.
func (l *segmentList) Read(from int64, maxBytes int, minOne bool, upTo int64) (Slice, error) {
	if l.dir.closed.Load() {
		return Slice{}, fmt.Errorf("%s: %w", l.dir, ErrClosed)
	}
	for range maxStaleRetries {
		s, err := l.read(from, maxBytes, minOne, upTo)
		if err != errStale {
			return s, err
		}
	}
	return Slice{}, fmt.Errorf("%s: %w too often", l.dir, errStale)
}

func (l *segmentList) read(from int64, maxBytes int, minOne bool, upTo int64) (Slice, error) {
	// Load the end before the segments, so that they cover every offset below it.
	if end := l.end.Load(); from > end || from < l.start.Load() {
		return Slice{}, l.outOfRange(from)
	}
	return l.readAny(from, maxBytes, minOne, upTo)
}

// ReadSegment is like Read without a size limit, but from may be below the log start.
func ReadSegment(l *Log, from, upTo int64) (s Slice, err error) {
	if l.dir.closed.Load() {
		return Slice{}, fmt.Errorf("%s: %w", l.dir, ErrClosed)
	}
	err = l.retryStale(func() (err error) {
		s, err = l.readAny(from, math.MaxInt32, true, upTo)
		return err
	})
	return s, err
}

func (l *segmentList) readAny(from int64, maxBytes int, minOne bool, upTo int64) (Slice, error) {
	if from >= upTo {
		return Slice{}, nil
	}
	segs := *l.segments.Load()
	for i := max(0, floorSegment(segs, from)); i < len(segs); i++ {
		s := segs[i]
		e := s.extent()
		if s.base >= upTo {
			break
		}
		if e.next <= from || e.size == 0 {
			continue
		}
		slice, found, err := s.read(e, from, maxBytes, minOne, upTo)
		if err != nil {
			slice.Release()
			return Slice{}, s.readError(err)
		}
		if found {
			return slice, nil
		}
	}
	return Slice{}, nil
}

// read implements Log.Read within one segment. found is false if no batch ends at or above from.
// The caller must release the slice even after an error.
func (s *segment) read(
	e extent, from int64, maxBytes int, minOne bool, upTo int64,
) (slice Slice, found bool, err error) {
	h, err := s.data.acquire(0)
	if err != nil {
		return Slice{}, false, err
	}
	slice = Slice{segment: s, handle: h}
	pos, size, ok, err := s.locate(h, from, e)
	if err != nil {
		return slice, false, err
	}
	end, err := s.position(h, upTo, e)
	if err != nil {
		return slice, false, err
	}
	if s.removed.Load() {
		return slice, false, errStale
	}
	if !ok {
		h.release()
		return Slice{}, false, nil
	}
	limit := int64(max(0, maxBytes))
	if size > limit {
		limit = 0
		if minOne {
			limit = size
		}
	}
	n := min(end-pos, limit)
	if n <= 0 {
		h.release()
		return Slice{}, true, nil
	}
	slice.Pos = pos
	slice.Len = int(n)
	if n == end-pos {
		slice.Next = min(upTo, e.next)
	}
	return slice, true, nil
}

// Distance returns the number of bytes from the batch that contains offset from up to the batch
// that contains offset to. A long poll compares it with the fetch's minimum size.
func (l *segmentList) Distance(from, to int64) (n int64, err error) {
	err = l.retryStale(func() (err error) {
		n, err = l.distance(from, to)
		return err
	})
	return n, err
}

func (l *segmentList) distance(from, to int64) (int64, error) {
	if end := l.end.Load(); from > end || from < l.start.Load() {
		return 0, l.outOfRange(from)
	}
	if from >= to {
		return 0, nil
	}
	segs := *l.segments.Load()
	i := max(0, floorSegment(segs, from))
	var n int64
	for first := i; i < len(segs) && segs[i].base < to; i++ {
		s := segs[i]
		e := s.extent()
		begin := int64(0)
		end := e.size
		if i == first || to < e.next {
			var err error
			begin, end, err = s.positions(from, to, e)
			if err != nil {
				return 0, s.readError(err)
			}
		}
		n += end - begin
	}
	return n, nil
}

// positions returns the byte range of the segment between two offsets. It opens the file only if
// one of them is inside the segment.
func (s *segment) positions(from, to int64, e extent) (begin, end int64, err error) {
	inside := func(offset int64) bool { return offset > s.base && offset < e.next }
	if !inside(from) && !inside(to) {
		begin, _ = s.position(nil, from, e)
		end, _ = s.position(nil, to, e)
		return begin, end, nil
	}
	h, err := s.data.acquire(0)
	if err != nil {
		return 0, 0, err
	}
	defer h.release()
	if inside(from) {
		// Avoid position, whose cache is reserved for upper bounds.
		pos, _, ok, err := s.locate(h, from, e)
		if err != nil {
			return 0, 0, err
		}
		begin = e.size
		if ok {
			begin = pos
		}
	} else {
		begin, err = s.position(h, from, e)
		if err != nil {
			return 0, 0, err
		}
	}
	end, err = s.position(h, to, e)
	if err == nil && s.removed.Load() {
		err = errStale
	}
	return begin, end, err
}

// Headers calls visit with the header and the relative position of each complete batch in the
// slice, until visit returns false. It does not read the records of large batches.
func (s Slice) Headers(visit func(h protocol.BatchHeader, pos int) bool) error {
	if s.Len == 0 {
		return nil
	}
	block := blockPool.Get().(*[blockLen]byte)
	defer blockPool.Put(block)
	w := walker{f: s.handle.File, pos: s.Pos, end: s.Pos + int64(s.Len), buf: block[:]}
	for {
		h, pos, err := w.next()
		switch {
		case err == io.EOF, err == errPartial:
			return nil
		case err != nil:
			return fmt.Errorf("%s: %w", s.handle.Name(), err)
		case !visit(h, int(pos-s.Pos)):
			return nil
		}
	}
}

package log

import (
	"cmp"
	"fmt"
	"io"
	"iter"
	"sort"

	"oncelog/protocol"
)

// Batches iterates from the batch that contains offset from to the end of the log at the time of
// the call. Each batch is valid until the next iteration, and only its framing is validated. Memory
// use is bounded by the largest batch. Segments that are removed concurrently are skipped.
//
// from may be below the log start, so that the owner can rebuild its state from everything on disk.
// The first error ends the iteration. It is ErrOutOfRange if from is below First or above End, and
// ErrCorrupt for bad framing.
func (l *segmentList) Batches(from int64) iter.Seq2[protocol.Batch, error] {
	return func(yield func(protocol.Batch, error) bool) {
		end := l.end.Load()
		if from > end || from < l.First() {
			yield(nil, l.outOfRange(from))
			return
		}
		pooled := copyPool.Get().(*[copyLen]byte)
		defer copyPool.Put(pooled)
		r := batchReader{list: l, next: from, end: end, buf: pooled[:]}
		defer r.close()
		for {
			b, err := r.read()
			if err == io.EOF || !yield(b, err) || err != nil {
				return
			}
		}
	}
}

// Gap returns the longest range [from, to) around offset that is in no batch of l, from the log
// start on. The range is empty if a batch contains offset.
func Gap(l *Log, offset int64) (from, to int64, err error) {
	nextBase := func(offset int64) int64 {
		for b, failed := range l.Batches(offset) {
			err = cmp.Or(err, failed)
			if failed == nil {
				return b.Header().BaseOffset
			}
		}
		return l.End()
	}
	to = nextBase(offset)
	if to <= offset || err != nil {
		return offset, offset, err
	}
	start := min(l.Start(), offset)
	n := sort.Search(int(offset-start), func(i int) bool { return nextBase(start+int64(i)) >= to })
	return start + int64(n), to, err
}

// A batchReader reads batches sequentially across segments. It is owned by one goroutine.
type batchReader struct {
	list      *segmentList
	next, end int64 // the offsets in [next, end) remain to be read

	segment *segment // nil between segments
	handle  *handle
	extent  extent
	pos     int64 // in the segment's .log
	buf     []byte
	bufPos  int64 // position of buf[0]
	bufLen  int   // valid bytes in buf
}

func (r *batchReader) close() {
	if r.handle != nil {
		r.handle.release()
		r.handle = nil
		r.segment = nil
	}
}

// read returns the next batch, or io.EOF at r.end.
func (r *batchReader) read() (protocol.Batch, error) {
	for tries := 0; ; {
		if r.segment == nil {
			if err := r.open(); err != nil {
				if err == errStale && tries < maxStaleRetries {
					tries++
					continue
				}
				return nil, err
			}
		}
		if r.pos >= r.extent.size {
			r.next = max(r.next, r.extent.next)
			r.close()
			continue
		}
		b, err := r.batch()
		if err != nil && r.segment.removed.Load() {
			r.close() // its batches were deleted or moved to another segment
			continue
		}
		if err != nil {
			return nil, err
		}
		h := b.Header()
		if h.BaseOffset >= r.end {
			return nil, io.EOF
		}
		r.pos += int64(len(b))
		if h.LastOffset() < r.next {
			continue
		}
		r.next = h.LastOffset() + 1
		return b, nil
	}
}

// open positions the reader at the first batch that ends at or above r.next.
func (r *batchReader) open() error {
	if r.next >= r.end {
		return io.EOF
	}
	segs := *r.list.segments.Load()
	i := max(0, floorSegment(segs, r.next))
	for ; i < len(segs); i++ {
		if e := segs[i].extent(); e.size > 0 && e.next > r.next {
			break
		}
	}
	if i == len(segs) {
		return io.EOF
	}
	s := segs[i]
	e := s.extent()
	h, err := s.data.acquire(0)
	if err != nil {
		return s.readError(err)
	}
	pos, _, ok, err := s.locate(h, r.next, e)
	if s.removed.Load() {
		err = errStale
	}
	if err != nil {
		h.release()
		return s.readError(err)
	}
	if !ok {
		pos = e.size
	}
	r.segment = s
	r.handle = h
	r.extent = e
	r.pos = pos
	r.bufPos = 0
	r.bufLen = 0
	return nil
}

// batch returns the whole batch at r.pos.
func (r *batchReader) batch() (protocol.Batch, error) {
	left := r.extent.size - r.pos
	head, err := r.bytes(int(min(left, protocol.BatchHeaderLen)))
	if err != nil {
		return nil, err
	}
	size, err := batchSize(head, r.pos)
	if err == nil && int64(size) > left {
		err = errPartial
	}
	if err == errPartial {
		err = fmt.Errorf("batch at %d: %w: %w", r.pos, ErrCorrupt, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.handle.Name(), err)
	}
	return r.bytes(size)
}

// bytes returns n bytes at r.pos, growing the buffer if necessary.
func (r *batchReader) bytes(n int) ([]byte, error) {
	if from := r.pos - r.bufPos; from >= 0 && from+int64(n) <= int64(r.bufLen) {
		return r.buf[from : from+int64(n) : from+int64(n)], nil
	}
	if n > len(r.buf) {
		r.buf = make([]byte, n)
	}
	want := int(min(int64(len(r.buf)), r.extent.size-r.pos))
	got, err := r.handle.ReadAt(r.buf[:want], r.pos)
	r.bufPos = r.pos
	r.bufLen = got
	if r.segment.removed.Load() {
		r.bufLen = 0 // the file may have been truncated and overwritten
		return nil, errStale
	}
	if got < n {
		r.bufLen = 0
		return nil, fmt.Errorf("%s ends at %d: %w",
			r.handle.Name(), r.pos+int64(got), unexpectedEOF(err))
	}
	return r.buf[:n:n], nil
}

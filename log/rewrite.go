package log

import (
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	"oncelog/protocol"
)

// ErrReplaced means that the segments to be rewritten are no longer in the log.
var ErrReplaced = errors.New("segments were removed during the rewrite")

// RewriteOptions select the segments to rewrite and the data to keep. The callbacks run on the
// caller's goroutine. Except for the final call of Pace, no lock is held.
type RewriteOptions struct {
	From, To int64 // base offsets of the first segment and of the one after the last
	// Keep filters a batch whose CRC has been verified. It returns the batch itself, a replacement
	// with the same offsets, or nil to drop it. The result must stay valid until the next call.
	Keep func(protocol.Batch) (protocol.Batch, error)
	// Finish is called after the last batch, before the log changes. It returns the new .txnindex,
	// which may be empty, and whether that differs from the old ones. A nil Finish means an empty,
	// unchanged index.
	Finish func() (index []byte, differs bool, err error)
	// Pace, if not nil, is called with the size of each read and write. It may block, and an error
	// aborts the rewrite. Just before the commit it is called with 0 while truncation is locked
	// out. That call must not block.
	Pace func(bytes int) error

	IndexIntervalBytes int32 // index.interval.bytes
	BufferBytes        int   // size of the write buffer; 0 means 64 KiB
}

// RewriteResult describes a completed Rewrite.
type RewriteResult struct {
	Changed       bool    // false if there was one segment and all of it was kept
	Gone          []int64 // bases of the segments that no longer exist, ascending
	Read, Written int64   // bytes of batches
}

// Rewrite replaces adjacent inactive segments with one segment that has the base offset of the
// first. It is the mechanism of compaction, and the owner supplies the policy. It removes the files
// of the old segments, including their .txnindex, without disturbing readers. One Rewrite at a time
// may run concurrently with the writer, readers and Sync.
//
// Any error but ErrFailed leaves the log unchanged. Rewrite returns ErrReplaced if retention or a
// truncation removed a source, and ErrCorrupt if a batch is damaged. Other errors come from the
// file system or the callbacks.
func (l *segmentList) Rewrite(w RewriteOptions) (RewriteResult, error) {
	r := rewriter{RewriteOptions: w, list: l}
	defer r.close()
	err := r.prepare()
	for i := 0; err == nil && i < len(r.sources); i++ {
		err = r.copySegment(r.sources[i])
	}
	if err == nil {
		err = r.finish()
	}
	if err != nil {
		return RewriteResult{}, errors.Join(err, r.discard())
	}
	return r.result, nil
}

// A rewriter holds the state of one call to Rewrite. It is owned by one goroutine.
type rewriter struct {
	RewriteOptions
	list     *segmentList
	sources  []*segment
	out      *segment
	extent   extent // of out
	txnIndex []byte // content of its .txnindex
	txnFile  *file  // its .txnindex, if it has one
	modTime  time.Time
	handle   *handle // of out's .log; nil while the output equals the only source
	buf      []byte  // output that has not been written yet

	created   bool // output files may exist
	renamed   bool // some of them may be .swap files
	published bool // out is in the segment list
	result    RewriteResult
}

// prepare finds the source segments and sets up the output.
func (r *rewriter) prepare() error {
	for i, segs := 0, *r.list.segments.Load(); i < len(segs)-1; i++ {
		if s := segs[i]; s.base >= r.From && s.base < r.To {
			r.sources = append(r.sources, s)
			r.extent.next = segs[i+1].base
		}
	}
	if err := r.list.dir.writable(); err != nil {
		return err
	}
	n := len(r.sources)
	if n == 0 || r.sources[0].base != r.From || r.extent.next != r.To {
		return fmt.Errorf("%s: [%d, %d): %w", r.list.dir, r.From, r.To, ErrReplaced)
	}
	last := r.sources[n-1]
	st, err := r.list.dir.fs.Stat(last.data.path())
	if err != nil {
		return last.rewriteError(err)
	}
	r.modTime = st.ModTime()
	if r.BufferBytes <= 0 {
		r.BufferBytes = copyLen
	}
	r.out = newSegment(r.list.dir, r.From, last.created)
	r.out.startReindex()
	r.extent.maxTime = noTime
	r.extent.maxTimeOffset = r.From
	for _, f := range r.out.files() {
		f.stage.Store(stageCleaned)
	}
	if n > 1 {
		return r.create()
	}
	return nil
}

// rewriteError replaces err with ErrReplaced if the segment was removed or the log was closed.
func (s *segment) rewriteError(err error) error {
	if s.removed.Load() || s.dir.closed.Load() {
		return fmt.Errorf("%s, segment %d: %w", s.dir, s.base, ErrReplaced)
	}
	return err
}

// create creates the output .log.
func (r *rewriter) create() error {
	l := r.list
	l.replaceMu.Lock() // excludes Close, after which another log may reuse the directory name
	defer l.replaceMu.Unlock()
	if err := l.dir.writable(); err != nil {
		return err
	}
	l.dir.dirty.Store(true)
	r.created = true
	h, err := r.out.data.acquire(os.O_CREATE | os.O_TRUNC)
	r.handle = h
	return err
}

// copySegment filters the batches of one source into the output.
func (r *rewriter) copySegment(s *segment) error {
	e := s.extent()
	h, err := s.data.acquire(0)
	if err != nil {
		return s.rewriteError(err)
	}
	pooled := copyPool.Get().(*[copyLen]byte)
	defer copyPool.Put(pooled)
	in := batchReader{list: r.list, segment: s, handle: h, extent: e, buf: pooled[:]}
	defer in.close()
	next := s.base
	for in.pos < e.size {
		b, err := in.batch()
		if err == nil {
			next, err = checkSource(b, next)
		}
		if err != nil {
			return s.rewriteError(fmt.Errorf("%s at %d: %w", s.data.path(), in.pos, err))
		}
		pos := in.pos
		in.pos += int64(len(b))
		r.result.Read += int64(len(b))
		if err := r.pace(len(b)); err != nil {
			return err
		}
		kept, err := r.Keep(b)
		if err != nil {
			return fmt.Errorf("%s at %d: %w", s.data.path(), pos, err)
		}
		if err := r.emit(h, b, kept); err != nil {
			return err
		}
	}
	return nil
}

// checkSource validates a source batch and returns the offset after it. Rewriting a damaged batch
// would hide the damage under a new CRC.
func checkSource(b protocol.Batch, next int64) (int64, error) {
	if err := b.CheckCRC(); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	h := b.Header()
	if h.BaseOffset < next || h.LastOffsetDelta < 0 {
		return 0, fmt.Errorf("base offset %d, at least %d expected: %w",
			h.BaseOffset, next, ErrCorrupt)
	}
	return h.LastOffset() + 1, nil
}

func (r *rewriter) pace(n int) error {
	if r.Pace == nil {
		return nil
	}
	return r.Pace(n)
}

// emit appends kept, the filtered form of b, to the output. With a single source it writes nothing
// until a batch changes.
func (r *rewriter) emit(source *handle, b, kept protocol.Batch) error {
	same := len(kept) == len(b) && &kept[0] == &b[0]
	if !same && r.handle == nil {
		if err := r.copyPrefix(source); err != nil {
			return err
		}
	}
	if len(kept) == 0 {
		return nil
	}
	h := kept.Header()
	if r.extent.size+int64(len(kept)) > math.MaxInt32 || h.LastOffset()-r.From > math.MaxInt32 {
		return fmt.Errorf("%s: segment %d: batch %d at %d: segment too large",
			r.list.dir, r.From, h.BaseOffset, r.extent.size)
	}
	if err := r.out.reserve(int64(r.IndexIntervalBytes)); err != nil {
		return err
	}
	r.out.indexBatch(&r.extent, &h, r.extent.size, int64(r.IndexIntervalBytes))
	r.extent.size += int64(len(kept))
	if r.handle == nil {
		return nil
	}
	r.buf = append(r.buf, kept...)
	if len(r.buf) < r.BufferBytes {
		return nil
	}
	return r.flush()
}

// copyPrefix creates the output .log and copies the unchanged start of the source into it.
func (r *rewriter) copyPrefix(source *handle) error {
	if err := r.create(); err != nil {
		return err
	}
	for pos := int64(0); pos < r.extent.size; {
		n := int(min(int64(max(r.BufferBytes, copyLen)), r.extent.size-pos))
		if cap(r.buf) < n {
			r.buf = make([]byte, n)
		}
		r.buf = r.buf[:n]
		if got, err := source.ReadAt(r.buf, pos); got < n {
			return fmt.Errorf("%s at %d: %w", source.Name(), pos, unexpectedEOF(err))
		}
		pos += int64(n)
		if err := r.writeAt(pos - int64(n)); err != nil {
			return err
		}
	}
	return nil
}

// flush writes the buffered output.
func (r *rewriter) flush() error { return r.writeAt(r.extent.size - int64(len(r.buf))) }

func (r *rewriter) writeAt(pos int64) error {
	n := len(r.buf)
	if n == 0 {
		return nil
	}
	if err := r.pace(n); err != nil {
		return err
	}
	_, err := r.handle.WriteAt(r.buf, pos)
	r.buf = r.buf[:0]
	r.result.Written += int64(n)
	return err
}

// finish syncs the output and replaces the sources with it, unless nothing changed.
func (r *rewriter) finish() error {
	differs := false
	if r.Finish != nil {
		var err error
		r.txnIndex, differs, err = r.Finish()
		if err != nil {
			return err
		}
	}
	if r.handle == nil && !differs {
		return nil
	}
	if r.handle == nil {
		h, err := r.sources[0].data.acquire(0)
		if err != nil {
			return r.sources[0].rewriteError(err)
		}
		err = r.copyPrefix(h)
		h.release()
		if err != nil {
			return err
		}
	}
	if err := r.flush(); err != nil {
		return err
	}
	if err := r.handle.Sync(); err != nil {
		return err
	}
	if err := r.replace(); err != nil {
		return err
	}
	r.result.Changed = true
	for _, s := range r.sources[1:] {
		r.result.Gone = append(r.result.Gone, s.base)
	}
	return nil
}

// close releases the output file.
func (r *rewriter) close() {
	if r.handle != nil {
		r.handle.release()
		r.handle = nil
	}
}

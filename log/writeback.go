package log

import "time"

// The kernel reliably reports a failed writeback only to descriptors that were open when it
// happened, and to each only once. So a file with unsynced writes stays open until it has been
// synced, and the first error of a sync is remembered beyond the life of the descriptor.

const (
	// maxFlushers is the number of files that a cache syncs at once to free descriptors.
	maxFlushers = 32
	// maxHeadroom bounds the number of slots for unsynced files that the flushers keep free.
	maxHeadroom = 256
)

func (h *handle) WriteAt(p []byte, off int64) (int, error) {
	n, err := h.File.WriteAt(p, off)
	h.dirty.Store(true) // after the write, which a concurrent Sync may have missed
	return n, err
}

func (h *handle) Truncate(size int64) error {
	err := h.File.Truncate(size)
	h.dirty.Store(true)
	return err
}

func (h *handle) Sync() error {
	return h.writeBack(func() error {
		h.dirty.Store(false)
		if observe := h.file.segment.dir.files.observeSync; observe != nil {
			defer func(began time.Time) { observe(time.Since(began)) }(time.Now())
		}
		return h.File.Sync()
	})
}

func (h *handle) WriteOut(from, to int64) error {
	return h.writeBack(func() error { return h.File.WriteOut(from, to) })
}

// writeBack runs a call that consumes the descriptor's writeback error, unless the file has failed
// already. Calls are serialized: of two concurrent ones only one would see the error.
func (h *handle) writeBack(call func() error) error {
	h.syncMu.Lock()
	defer h.syncMu.Unlock()
	if err := h.file.failure(); err != nil {
		return err
	}
	err := call()
	if err != nil {
		h.file.failed.Store(new(err))
	}
	return err
}

// mustSync reports whether closing the handle could lose a writeback error.
func (h *handle) mustSync() bool { return h.dirty.Load() && h.file.failure() == nil }

// KeepUnsynced lets up to n files with unsynced writes stay open in addition to the cache's size.
// Near that limit files are synced and closed in the background. Beyond it, a caller that opens a
// file first syncs another. The default is 0.
func (c *FileCache) KeepUnsynced(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.maxKept = n
}

// makeRoom enforces the limit on kept files after one was added.
func (c *FileCache) makeRoom() {
	c.mu.Lock()
	limit := c.mu.maxKept
	target := limit - min(limit/4, maxHeadroom)
	if target < limit && c.mu.flushers < min(len(c.mu.kept)-target, maxFlushers) {
		c.mu.flushers++
		c.flushing.Go(func() {
			for c.closeKept(target) {
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			c.mu.flushers--
		})
	}
	c.mu.Unlock()
	c.closeKept(limit)
}

// closeKept closes one kept file if there are more than limit, and reports whether it did.
func (c *FileCache) closeKept(limit int) bool {
	for h := c.acquireKept(limit); h != nil; h = c.acquireKept(limit) {
		if c.syncAndClose(h) {
			return true
		}
	}
	return false
}

// acquireKept acquires an unused kept file if there are more than limit. The choice is random:
// producers cycle through partitions, so the oldest file is the one that is needed next.
func (c *FileCache) acquireKept(limit int) *handle {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.kept) > limit {
		for h := range c.mu.kept {
			if h.refs.CompareAndSwap(1, 2) {
				return h
			}
		}
	}
	return nil
}

// syncAndClose syncs a file if necessary, releases the caller's reference, and closes the file
// unless it is in use or dirty again. It reports whether it closed the file.
func (c *FileCache) syncAndClose(h *handle) bool {
	if h.mustSync() {
		// The output of a rewrite is not part of the log yet; its own sync returns the error.
		x := h.file
		d := h.file.segment.dir
		err := h.Sync()
		if err != nil && x.stage.Load() == stageFinal && !x.segment.removed.Load() {
			err = d.fail("fsync of "+x.path(), err)
			if d.onFailure != nil {
				d.onFailure(err)
			}
		}
	}
	h.release()
	return c.tryClose(h)
}

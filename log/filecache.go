package log

import (
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"oncelog/internal/vfs"
)

// A FileCache bounds the open files of the logs that share it. It opens files on demand and closes
// them when it is full or they are idle. The bound is soft: a file in use stays open. A file with
// unsynced writes is synced before it is closed (see KeepUnsynced).
//
// A FileCache is safe for concurrent use. Using a file that is already open takes no lock.
type FileCache struct {
	fs  vfs.FS
	max int

	observeSync func(time.Duration) // may be nil

	mu struct {
		sync.Mutex
		open []*handle
		hand int // clock hand: the next eviction candidate in open

		kept     map[*handle]struct{} // evicted from open with unsynced writes, and still usable
		maxKept  int
		flushers int
	}
	flushing sync.WaitGroup
}

// NewFileCache returns a cache that keeps about max files open, and at least one.
func NewFileCache(fsys vfs.FS, max int) *FileCache {
	if max < 1 {
		max = 1
	}
	c := &FileCache{fs: fsys, max: max}
	c.mu.kept = map[*handle]struct{}{}
	return c
}

// ObserveSyncs reports the duration of each fsync to f. It must be called before the first use.
func (c *FileCache) ObserveSyncs(f func(time.Duration)) { c.observeSync = f }

func (c *FileCache) open(x *file, flag int) (*handle, error) {
	for {
		name := x.path()
		f, err := c.fs.OpenFile(name, os.O_RDWR|flag, 0o644)
		if err == nil {
			return c.add(x, f), nil
		}
		if !isNotExist(err) || x.stablePath() == name {
			return nil, err
		}
	}
}

// add caches f and returns a handle that the caller must release. If another goroutine opened the
// file first, add closes f and returns that goroutine's handle.
func (c *FileCache) add(x *file, f vfs.File) *handle {
	h := &handle{File: f, file: x}
	h.used.Store(true)
	c.mu.Lock()
	if cur := x.current.Load(); cur != nil && cur.tryAcquire() {
		c.mu.Unlock()
		f.Close()
		return cur
	}
	if x.segment.removed.Load() || x.segment.dir.closed.Load() {
		// The file will not be dropped again, so caching it would leak it.
		c.mu.Unlock()
		h.refs.Store(1)
		return h
	}
	h.refs.Store(2)
	h.slot = len(c.mu.open)
	c.mu.open = append(c.mu.open, h)
	x.current.Store(h)
	victim := c.victimLocked()
	c.mu.Unlock()
	if victim != nil && !c.tryClose(victim) {
		c.makeRoom()
	}
	return h
}

// victimLocked moves an unused file from open to kept and returns it, if the cache is over its
// size. It uses the clock algorithm.
func (c *FileCache) victimLocked() *handle {
	if len(c.mu.open) <= c.max {
		return nil
	}
	for range 2 * len(c.mu.open) {
		if c.mu.hand >= len(c.mu.open) {
			c.mu.hand = 0
		}
		h := c.mu.open[c.mu.hand]
		if h.refs.Load() == 1 && !h.used.Swap(false) {
			c.unlistLocked(h)
			h.slot = -1
			c.mu.kept[h] = struct{}{}
			return h
		}
		c.mu.hand++
	}
	return nil
}

// removeLocked removes a handle from the cache. The caller must release the cache's reference after
// unlocking.
func (c *FileCache) removeLocked(h *handle) {
	c.unlistLocked(h)
	h.file.current.CompareAndSwap(h, nil)
}

func (c *FileCache) unlistLocked(h *handle) {
	if h.slot < 0 {
		delete(c.mu.kept, h)
		return
	}
	last := len(c.mu.open) - 1
	c.mu.open[h.slot] = c.mu.open[last]
	c.mu.open[h.slot].slot = h.slot
	c.mu.open[last] = nil
	c.mu.open = c.mu.open[:last]
}

// tryClose closes a cached file unless it is in use or has unsynced writes, and reports whether it
// did.
func (c *FileCache) tryClose(h *handle) bool {
	c.mu.Lock()
	closing := h.file.current.Load() == h && !h.mustSync() && h.refs.CompareAndSwap(1, 0)
	if closing && h.mustSync() { // a write completed between the two checks
		h.refs.Store(1)
		closing = false
	}
	if closing {
		c.removeLocked(h)
	}
	c.mu.Unlock()
	if closing {
		h.File.Close()
	}
	return closing
}

// CloseIdle closes the files that have not been used since the last call and returns their number.
// It first syncs those with unsynced writes, one at a time, so it may block for a long time.
func (c *FileCache) CloseIdle() (closed int) {
	var dirty []*handle
	for _, h := range c.handles() {
		switch {
		case h.used.Swap(false):
		case c.tryClose(h):
			closed++
		default:
			dirty = append(dirty, h)
		}
	}
	for _, h := range dirty {
		if !h.used.Load() && h.refs.CompareAndSwap(1, 2) && c.syncAndClose(h) {
			closed++
		}
	}
	return closed
}

// Close closes all files. A file in use is closed when it is released. The logs that share the
// cache must be closed first.
func (c *FileCache) Close() {
	c.KeepUnsynced(0) // no more flushers start
	for _, h := range c.handles() {
		h.file.drop()
	}
	c.flushing.Wait()
}

func (c *FileCache) handles() []*handle {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.AppendSeq(slices.Clone(c.mu.open), maps.Keys(c.mu.kept))
}

// Open returns the number of files in the cache.
func (c *FileCache) Open() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.open) + len(c.mu.kept)
}

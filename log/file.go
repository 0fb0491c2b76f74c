package log

import (
	"sync"
	"sync/atomic"

	"oncelog/internal/vfs"
)

// A handle is a reference-counted open file. The cache holds one reference. Releasing the last
// reference closes the file.
type handle struct {
	vfs.File
	refs atomic.Int32
	used atomic.Bool // since the last eviction or idle scan
	file *file
	slot int // index in FileCache.mu.open, or -1 if kept; guarded by FileCache.mu

	dirty  atomic.Bool // written to since the last Sync began
	syncMu sync.Mutex
}

// tryAcquire adds a reference. It reports false if the last one has already been released.
func (h *handle) tryAcquire() bool {
	for {
		n := h.refs.Load()
		if n == 0 {
			return false
		}
		if h.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// release drops a reference. It ignores the error of Close, because the file has been synced or
// discarded by then.
func (h *handle) release() {
	if h.refs.Add(-1) == 0 {
		h.File.Close()
	}
}

// A file identifies one file of a segment, open or not. It is safe for concurrent use.
type file struct {
	segment *segment
	ext     string
	stage   atomic.Uint32 // stageFinal, except in the output of an unfinished Rewrite
	current atomic.Pointer[handle]
	failed  atomic.Pointer[error]
}

// The stage of a file determines the suffix of its name during a Rewrite.
const (
	stageFinal = iota
	stageSwap
	stageCleaned
)

var stageSuffixes = [...]string{stageFinal: "", stageSwap: SuffixSwap, stageCleaned: SuffixCleaned}

func (x *file) path() string {
	return x.segment.dir.path(x.segment.base, x.ext) + stageSuffixes[x.stage.Load()]
}

// move renames the file to its name in another stage.
func (x *file) move(stage uint32) error {
	d := x.segment.dir
	d.renameMu.Lock()
	defer d.renameMu.Unlock()
	from := x.path()
	if err := d.fs.Rename(from, d.path(x.segment.base, x.ext)+stageSuffixes[stage]); err != nil {
		return err
	}
	x.stage.Store(stage)
	return nil
}

// acquire returns a handle, opening the file with the additional flag if necessary. The caller must
// release the handle.
func (x *file) acquire(flag int) (*handle, error) {
	if h := x.current.Load(); h != nil && h.tryAcquire() {
		if !h.used.Load() {
			h.used.Store(true)
		}
		return h, nil
	}
	return x.segment.dir.files.open(x, flag)
}

// drop removes the file from the cache without syncing it, so the file must be clean, removed or
// abandoned. It is closed when its last reference is released.
func (x *file) drop() {
	c := x.segment.dir.files
	c.mu.Lock()
	h := x.current.Load()
	if h != nil {
		c.removeLocked(h)
	}
	c.mu.Unlock()
	if h != nil {
		h.release()
	}
}

// stablePath waits for a concurrent move and returns the file's path.
func (x *file) stablePath() string {
	d := x.segment.dir
	d.renameMu.Lock()
	defer d.renameMu.Unlock()
	return x.path()
}

// optional reports whether x is an empty index, whose file need not exist.
func (x *file) optional() bool {
	s := x.segment
	return x == &s.offsets.file && s.offsets.entries() == 0 ||
		x == &s.times.file && s.times.entries() == 0
}

func (x *file) sync() error {
	h, err := x.acquire(0)
	if isNotExist(err) && x.optional() {
		return nil
	}
	if err != nil {
		return err
	}
	defer h.release()
	return h.Sync()
}

// syncOrFail syncs the file. An error fails the log, unless the segment has been removed.
func (x *file) syncOrFail() error {
	err := x.sync()
	if err == nil || x.segment.removed.Load() {
		return nil
	}
	return x.segment.dir.fail("fsync of "+x.path(), err)
}

// syncIfOpen syncs the file unless the cache has synced and closed it already.
func (x *file) syncIfOpen() error {
	c := x.segment.dir.files
	c.mu.Lock() // tryAcquire may fail spuriously during tryClose
	h := x.current.Load()
	open := h != nil && h.tryAcquire()
	c.mu.Unlock()
	if !open {
		return x.failure()
	}
	defer h.release()
	return h.Sync()
}

// failure returns the first error of a sync of the file, or nil.
func (x *file) failure() error {
	if err := x.failed.Load(); err != nil {
		return *err
	}
	return nil
}

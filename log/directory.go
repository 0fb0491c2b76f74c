package log

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"oncelog/internal/vfs"
)

// A directory is what the segments of a log share: the place of their files, the durability of
// their names, and whether the log has failed or is closed. It is safe for concurrent use.
type directory struct {
	fs        vfs.FS
	name      string
	files     *FileCache
	onFailure func(error) // may be nil

	failed atomic.Pointer[error]
	closed atomic.Bool

	syncMu        sync.Mutex  // held to sync the directory
	renameMu      sync.Mutex  // held to rename a file that readers may open
	dirty         atomic.Bool // a file was created, renamed or removed since the last sync
	segmentsDirty atomic.Bool // like dirty, but for .log files only

	// What readers have found in the files.
	bound       atomic.Pointer[boundary] // the most recently located upper bound of a read
	needsRepair atomic.Bool              // some segment has badIndex set
	maxTimeMu   sync.Mutex               // held to publish a timestamp read from disk
}

func (d *directory) String() string { return d.name }

func (d *directory) failure() error {
	if err := d.failed.Load(); err != nil {
		return *err
	}
	return nil
}

func (d *directory) path(base int64, ext string) string {
	b := make([]byte, 0, len(d.name)+1+nameDigits+len(ExtTimeIndex)+len(SuffixDeleted))
	b = append(b, d.name...)
	b = append(b, filepath.Separator)
	return string(appendFileName(b, base, ext))
}

// fail marks the log as permanently failed and returns cause wrapped in ErrFailed.
func (d *directory) fail(what string, cause error) error {
	err := fmt.Errorf("%s: %s: %w: %w", d.name, what, ErrFailed, cause)
	d.failed.CompareAndSwap(nil, &err)
	return err
}

func (d *directory) writable() error {
	if d.closed.Load() {
		return fmt.Errorf("%s: %w", d.name, ErrClosed)
	}
	return d.failure()
}

// createSegment creates the .log of a new active segment.
func (d *directory) createSegment(s *segment) error {
	if err := d.syncSegmentChanges(); err != nil {
		return err
	}
	f, err := createEmpty(d.fs, s.data.path())
	if err != nil {
		return err
	}
	s.loaded = true
	s.lastTime = noTime
	d.markSegmentsDirty()
	d.files.add(&s.data, f).release()
	return nil
}

// markSegmentsDirty records that a .log was created, renamed or removed.
func (d *directory) markSegmentsDirty() {
	d.dirty.Store(true)
	d.segmentsDirty.Store(true)
}

// syncSegmentChanges syncs the directory if a .log was created, renamed or removed since the last
// sync. It runs before each such change. A power loss can then undo only the latest change, however
// the file system orders them, and never leaves a gap between segments.
func (d *directory) syncSegmentChanges() error {
	d.syncMu.Lock()
	defer d.syncMu.Unlock()
	if !d.segmentsDirty.Load() {
		return nil
	}
	return d.syncLocked()
}

// isDirty reports whether the directory needs a sync. It waits for a sync in progress, which
// clears the flag before the changes are durable.
func (d *directory) isDirty() bool {
	d.syncMu.Lock()
	defer d.syncMu.Unlock()
	return d.dirty.Load()
}

func (d *directory) sync() error {
	d.syncMu.Lock()
	defer d.syncMu.Unlock()
	return d.syncLocked()
}

func (d *directory) syncLocked() error {
	d.dirty.Store(false)
	d.segmentsDirty.Store(false)
	if err := d.fs.SyncDir(d.name); err != nil {
		return d.fail("fsync of the directory", err)
	}
	return nil
}

// createEmpty creates an empty .log. It reuses an existing empty file, which a failed roll can
// leave.
func createEmpty(fsys vfs.FS, name string) (vfs.File, error) {
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if !errors.Is(err, fs.ErrExist) {
		return f, err
	}
	f, err = fsys.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err == nil && st.Size() != 0 {
		err = fmt.Errorf("%s exists and has %d bytes: %w", name, st.Size(), ErrCorrupt)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// retireAll retires segments that were removed from the end of the list, and returns them in
// ascending order. It works backwards and syncs the directory after each, so that a crash leaves no
// gap.
func (d *directory) retireAll(
	segs []*segment, retire func(*segment) (Removed, error),
) (removed []Removed, err error) {
	for _, s := range slices.Backward(segs) {
		r, err := retire(s)
		removed = append(removed, r)
		if err == nil {
			err = d.sync()
		}
		if err != nil {
			return removed, err
		}
	}
	slices.Reverse(removed)
	return removed, nil
}

func (d *directory) removeIfExists(name string) error {
	if err := d.fs.Remove(name); err != nil && !isNotExist(err) {
		return err
	}
	return nil
}

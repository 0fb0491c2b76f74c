package log

import (
	"fmt"
	"hash/fnv"
	"path/filepath"
	"sort"
	"sync"
	"sync/atomic"

	"oncelog/internal/vfs"
)

// A Log is the sequence of segments of one partition.
//
// It has one writer at a time. Callers of Append, Roll, SetSettings, TruncateTo, ResetTo, TrimTo,
// RemoveBefore, Quiesce, Close and Abandon must hold the owner's lock. Other methods are safe for
// concurrent use unless documented otherwise, and reads do not wait for the writer. Sync and one
// Rewrite may run concurrently with the writer.
type Log struct {
	fs    vfs.FS
	dir   string
	files *FileCache

	onFailure  func(error) // may be nil
	allowsGaps func() bool // may be nil
	sidecars   sidecars

	// Invariant: there is at least one segment, bases ascend, and the last segment is the active
	// one. The slice is immutable and replaced atomically.
	segments atomic.Pointer[[]*segment]

	// Invariant: start <= end.
	start, end atomic.Int64

	// All offsets below durable are synced. recoveryPoint is the value for the owner's checkpoint.
	// Invariant: recoveryPoint <= durable <= end.
	durable, recoveryPoint atomic.Int64

	truncations atomic.Int64 // incremented under replaceMu before a truncation changes anything
	truncated   *int64       // lowest truncation offset since TakeTruncated; guarded by replaceMu

	bound atomic.Pointer[boundary] // the most recently located upper bound of a read

	maxTimeMu sync.Mutex // held to publish a timestamp read from disk
	replaceMu sync.Mutex // held to remove or replace segments; a roll does not take it
	syncMu    sync.Mutex // held by Sync and by operations that exclude it
	dirSyncMu sync.Mutex // held to sync the directory
	renameMu  sync.Mutex // held to rename a file that readers may open

	dirDirty      atomic.Bool // a file was created, renamed or removed since the last syncDir
	segmentsDirty atomic.Bool // like dirDirty, but for .log files only
	needsRepair   atomic.Bool // some segment has badIndex set
	failed        atomic.Pointer[error]
	closed        atomic.Bool

	// Owned by the writer.
	settings     Settings
	trustedBelow int64 // the end at Open, which the owner's checkpoint may already cover
	notCreated   bool  // the first .log does not exist yet (see New)
}

// A boundary caches the position of an offset in a segment's .log. Many readers share an upper
// bound such as the high watermark, and only the first has to search for it.
type boundary struct {
	segment          *segment
	offset, position int64
}

// defaultCacheSize is the number of files that a log without a shared cache keeps open.
const defaultCacheSize = 64

// newLog returns a Log that has no segments yet.
func newLog(fsys vfs.FS, dir string, o Options) *Log {
	l := &Log{fs: fsys, dir: dir, files: o.Files, onFailure: o.OnFailure, allowsGaps: o.AllowsGaps}
	l.SetSettings(o.Settings)
	if l.files == nil {
		l.files = NewFileCache(fsys, defaultCacheSize)
	}
	return l
}

// Dir returns the log's directory.
func (l *Log) Dir() string { return l.dir }

// Start returns the log start offset, the lowest that Read accepts.
func (l *Log) Start() int64 { return l.start.Load() }

// First returns the base offset of the first segment. The offsets from First to Start are deleted
// but still on disk.
func (l *Log) First() int64 { return (*l.segments.Load())[0].base }

// End returns the log end offset, the next to be assigned.
func (l *Log) End() int64 { return l.end.Load() }

// Durable returns the offset below which everything is synced.
func (l *Log) Durable() int64 { return l.durable.Load() }

// RecoveryPoint returns the value that the owner should checkpoint for Recovery.RecoveryPoint.
//
// It is at most Durable. It stays below the end of a non-empty active segment, whose indexes are
// incomplete and must be rebuilt after a crash. It may be below the log start, because a crash can
// undo an increase of the start.
func (l *Log) RecoveryPoint() int64 { return l.recoveryPoint.Load() }

// setSyncPoints sets the durable offset and the recovery point. Sync must not be running.
func (l *Log) setSyncPoints(offset int64) {
	l.recoveryPoint.Store(offset)
	l.durable.Store(offset)
}

// lowerSyncPoints caps the durable offset and the recovery point at offset. Sync must not be
// running.
func (l *Log) lowerSyncPoints(offset int64) {
	l.recoveryPoint.Store(min(l.recoveryPoint.Load(), offset))
	l.durable.Store(min(l.durable.Load(), offset))
}

// storeMax atomically raises *to to offset.
func storeMax(to *atomic.Int64, offset int64) {
	for {
		at := to.Load()
		if at >= offset || to.CompareAndSwap(at, offset) {
			return
		}
	}
}

// Size returns the total size of the .log files in bytes.
func (l *Log) Size() int64 {
	var size int64
	for _, s := range *l.segments.Load() {
		size += s.size.Load()
	}
	return size
}

// ActiveSize returns the size of the active segment's .log in bytes.
func (l *Log) ActiveSize() int64 { return l.active().size.Load() }

// Segments returns the segments in offset order.
func (l *Log) Segments() []Segment {
	segs := *l.segments.Load()
	list := make([]Segment, len(segs))
	for i, s := range segs {
		e := s.extent()
		list[i] = Segment{
			Base: s.base, Next: e.next, Size: e.size,
			OffsetIndexSize: int64(s.offsets.entries()) * offsetEntryLen,
			TimeIndexSize:   int64(s.times.entries()) * timeEntryLen,
		}
		if i > 0 {
			list[i-1].Next = s.base
		}
	}
	return list
}

// Failed returns the error that made the log reject writes, or nil. The error wraps ErrFailed.
func (l *Log) Failed() error {
	if err := l.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// fail marks the log as permanently failed and returns cause wrapped in ErrFailed.
func (l *Log) fail(what string, cause error) error {
	err := fmt.Errorf("%s: %s: %w: %w", l.dir, what, ErrFailed, cause)
	l.failed.CompareAndSwap(nil, &err)
	return err
}

func (l *Log) writable() error {
	if l.closed.Load() {
		return fmt.Errorf("%s: %w", l.dir, ErrClosed)
	}
	return l.Failed()
}

// SetSettings changes the settings for future appends.
func (l *Log) SetSettings(s Settings) { l.settings = s.withDefaults() }

func (l *Log) path(base int64, ext string) string {
	b := make([]byte, 0, len(l.dir)+1+nameDigits+len(ExtTimeIndex)+len(SuffixDeleted))
	b = append(b, l.dir...)
	b = append(b, filepath.Separator)
	return string(appendFileName(b, base, ext))
}

// jitterOf returns how many milliseconds early the segment at base rolls by age. The value is
// pseudo-random and less than both segment.jitter.ms and segment.ms.
func (l *Log) jitterOf(base int64) int64 {
	limit := min(l.settings.SegmentJitterMs, l.settings.SegmentMs)
	if limit <= 0 {
		return 0
	}
	h := fnv.New64a()
	fmt.Fprintf(h, "%s/%d", l.dir, base)
	return int64(h.Sum64() % uint64(limit))
}

func (l *Log) active() *segment {
	segs := *l.segments.Load()
	return segs[len(segs)-1]
}

// floorSegment returns the index of the last segment whose base is at most offset, or -1.
func floorSegment(segs []*segment, offset int64) int {
	n := len(segs)
	if segs[n-1].base <= offset {
		return n - 1
	}
	return sort.Search(n, func(i int) bool { return segs[i].base > offset }) - 1
}

func (l *Log) outOfRange(offset int64) error {
	return fmt.Errorf("%s: offset %d, log has [%d, %d): %w",
		l.dir, offset, l.Start(), l.End(), ErrOutOfRange)
}

// createSegment creates the .log of a new active segment.
func (l *Log) createSegment(s *segment) error {
	if err := l.syncSegmentChanges(); err != nil {
		return err
	}
	f, err := createEmpty(l.fs, s.data.path())
	if err != nil {
		return err
	}
	s.loaded, s.lastTime = true, noTime
	l.markSegmentsDirty()
	l.files.add(&s.data, f).release()
	return nil
}

// markSegmentsDirty records that a .log was created, renamed or removed.
func (l *Log) markSegmentsDirty() {
	l.dirDirty.Store(true)
	l.segmentsDirty.Store(true)
}

// syncSegmentChanges syncs the directory if a .log was created, renamed or removed since the last
// sync. It runs before each such change. A power loss can then undo only the latest change, however
// the file system orders them, and never leaves a gap between segments.
func (l *Log) syncSegmentChanges() error {
	l.dirSyncMu.Lock()
	defer l.dirSyncMu.Unlock()
	if !l.segmentsDirty.Load() {
		return nil
	}
	return l.syncDirLocked()
}

// DirChanged records that the owner created or renamed a file in the log's directory. The directory
// is synced before the recovery point next moves.
func (l *Log) DirChanged() { l.dirDirty.Store(true) }

// dirIsDirty reports whether the directory needs a sync. It waits for a sync in progress, which
// clears the flag before the changes are durable.
func (l *Log) dirIsDirty() bool {
	l.dirSyncMu.Lock()
	defer l.dirSyncMu.Unlock()
	return l.dirDirty.Load()
}

func (l *Log) syncDir() error {
	l.dirSyncMu.Lock()
	defer l.dirSyncMu.Unlock()
	return l.syncDirLocked()
}

func (l *Log) syncDirLocked() error {
	l.dirDirty.Store(false)
	l.segmentsDirty.Store(false)
	if err := l.fs.SyncDir(l.dir); err != nil {
		return l.fail("fsync of the directory", err)
	}
	return nil
}

// setSegments publishes a new segment list. The caller must exclude rolls and rewrites, by holding
// the owner's lock and replaceMu.
func (l *Log) setSegments(segs []*segment) { l.segments.Store(&segs) }

// updateSegments atomically applies change to the segment list, so that a roll and a rewrite can
// run concurrently. It may call change more than once.
func (l *Log) updateSegments(change func(segs []*segment) []*segment) {
	for {
		old := l.segments.Load()
		segs := change(*old)
		if l.segments.CompareAndSwap(old, &segs) {
			return
		}
	}
}

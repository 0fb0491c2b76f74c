package log

import (
	"errors"
	"fmt"
	"hash/fnv"
	"time"

	"oncelog/internal/vfs"
)

// A Log is the sequence of segments of one partition.
//
// It has one writer at a time. Callers of Append, Roll, SetSettings, TruncateTo, ResetTo, TrimTo,
// RemoveBefore, Quiesce, Close and Abandon must hold the owner's lock. Other methods are safe for
// concurrent use unless documented otherwise, and reads do not wait for the writer. Sync and one
// Rewrite may run concurrently with the writer.
type Log struct {
	dir *directory
	segmentList
	syncer

	// Owned by the writer.
	settings     Settings
	allowsGaps   func() bool // may be nil
	trustedBelow int64       // the end at Open, which the owner's checkpoint may already cover
	notCreated   bool        // the first .log does not exist yet (see New)
}

// defaultCacheSize is the number of files that a log without a shared cache keeps open.
const defaultCacheSize = 64

// newLog returns a Log that has no segments yet.
func newLog(fsys vfs.FS, dir string, o Options) *Log {
	d := &directory{fs: fsys, name: dir, files: o.Files, onFailure: o.OnFailure}
	if d.files == nil {
		d.files = NewFileCache(fsys, defaultCacheSize)
	}
	l := &Log{dir: d, settings: o.Settings.withDefaults(), allowsGaps: o.AllowsGaps}
	l.segmentList.dir = d
	l.syncer.dir = d
	l.syncer.list = &l.segmentList
	return l
}

// New returns an empty log that starts at offset. dir must not contain a log. It need not exist
// until CreateFirstSegment or the first Append, and New does no I/O, so unused partitions are cheap
// to create.
func New(fsys vfs.FS, dir string, o Options, offset int64, now time.Time) *Log {
	l := newLog(fsys, dir, o)
	l.notCreated = true
	l.initEmpty(offset, now)
	return l
}

// initEmpty sets the in-memory state to an empty log that starts at offset.
func (l *Log) initEmpty(offset int64, now time.Time) {
	l.start.Store(offset)
	l.end.Store(offset)
	l.setSyncPoints(offset)
	s := l.newSegment(offset, now.UnixMilli())
	s.loaded = true
	s.lastTime = noTime
	l.setSegments([]*segment{s})
}

// CreateFirstSegment creates the first .log of a log returned by New. The caller must hold the
// owner's lock.
func (l *Log) CreateFirstSegment() error {
	if err := l.dir.writable(); err != nil {
		return err
	}
	if !l.notCreated {
		return nil
	}
	if err := l.ensureCreated(); err != nil {
		return err
	}
	l.active().data.drop()
	return nil
}

// ensureCreated is like CreateFirstSegment, but leaves the file open.
func (l *Log) ensureCreated() error {
	if !l.notCreated {
		return nil
	}
	if err := l.dir.createSegment(l.active()); err != nil {
		return err
	}
	l.notCreated = false
	return nil
}

// Dir returns the log's directory.
func (l *Log) Dir() string { return l.dir.name }

// Failed returns the error that made the log reject writes, or nil. The error wraps ErrFailed.
func (l *Log) Failed() error { return l.dir.failure() }

// SetSettings changes the settings for future appends.
func (l *Log) SetSettings(s Settings) { l.settings = s.withDefaults() }

// newSegment returns an empty segment with a roll jitter. The jitter is pseudo-random and less than
// both segment.jitter.ms and segment.ms.
func (l *Log) newSegment(base, now int64) *segment {
	s := newSegment(l.dir, base, now)
	if limit := min(l.settings.SegmentJitterMs, l.settings.SegmentMs); limit > 0 {
		h := fnv.New64a()
		fmt.Fprintf(h, "%s/%d", l.dir, base)
		s.jitter = int64(h.Sum64() % uint64(limit))
	}
	return s
}

// DirChanged records that the owner created or renamed a file in the log's directory. The directory
// is synced before the recovery point next moves.
func (l *Log) DirChanged() { l.dir.dirty.Store(true) }

// WriteIndexes writes the active segment's in-memory index entries to their files. written is false
// if its offset index is empty. The caller must hold the owner's lock.
func (l *Log) WriteIndexes() (written bool, err error) {
	if err := l.dir.writable(); err != nil {
		return false, err
	}
	s := l.active()
	if s.offsets.entries() == 0 {
		return false, nil // recovery reads the segment from its start anyway
	}
	return true, errors.Join(s.offsets.write(), s.times.write())
}

// Quiesce flushes the indexes of the active segment and frees the memory that an idle log does not
// need. FileCache.CloseIdle closes its files.
func (l *Log) Quiesce() error {
	if err := l.dir.writable(); err != nil {
		return err
	}
	l.dir.bound.Store(nil)
	s := l.active()
	if s.offsets.body.Load().tail == nil && s.times.body.Load().tail == nil {
		return nil
	}
	return errors.Join(s.offsets.flush(), s.times.flush())
}

// Close prepares the log for a clean shutdown. It seals the indexes and syncs everything except an
// empty index. Afterwards RecoveryPoint equals End. Slices stay readable until they are released.
func (l *Log) Close() error {
	if err := l.dir.writable(); err != nil {
		l.Abandon()
		if errors.Is(err, ErrClosed) {
			return err
		}
		return fmt.Errorf("closed without its indexes: %w", err)
	}
	end := l.end.Load()
	err := l.active().sealIndexes()
	if err == nil {
		err = l.AdvanceRecoveryPoint(end, l.active().offsets.entries() > 0)
	}
	l.Abandon()
	if err == nil {
		l.recoveryPoint.Store(end)
	}
	return err
}

// Abandon closes the log without writing anything. It is for a directory that has failed or is
// about to be removed.
func (l *Log) Abandon() {
	l.replaceMu.Lock()
	defer l.replaceMu.Unlock()
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	if l.dir.closed.Swap(true) {
		return
	}
	for _, s := range *l.segments.Load() {
		s.drop()
	}
	for _, x := range l.sidecars.take() {
		x.drop()
	}
}

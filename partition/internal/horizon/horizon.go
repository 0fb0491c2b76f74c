package horizon

import (
	"errors"
	"sync"
	"sync/atomic"

	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// versions numbers the states of all logs, so that a reopened log never repeats a version.
var versions atomic.Int64

// A Horizon is the removal horizon of one replica. It is safe for concurrent use after Init, and
// its lock is a leaf.
type Horizon struct {
	fsys vfs.FS
	dir  string

	offset, version atomic.Int64

	mu      sync.Mutex // serializes changes, and is held while the file is written
	covered int64      // see logdir.Horizon
}

// Init prepares h for the partition directory dir.
func (h *Horizon) Init(fsys vfs.FS, dir string) {
	h.fsys = fsys
	h.dir = dir
	h.version.Store(versions.Add(1))
}

// Load reads the file, if it exists. cleaned is the offset up to which the log has been compacted.
// If the file does not cover that, an earlier release or Kafka may have removed anything below it.
func (h *Horizon) Load(exists bool, cleaned int64) (err error) {
	var saved logdir.Horizon
	if exists {
		saved, err = logdir.ReadHorizon(h.fsys, h.dir)
	}
	if err != nil && !errors.Is(err, logdir.ErrCheckpoint) {
		return err
	}
	h.covered = saved.Covered
	if cleaned > saved.Covered {
		saved.Offset = max(saved.Offset, cleaned)
	}
	h.offset.Store(saved.Offset)
	return nil
}

// Version returns the current version, for Since.
func (h *Horizon) Version() int64 { return h.version.Load() }

// Since describes the log for a read that began at the given version and has finished.
func (h *Horizon) Since(version int64) protocol.Removals {
	if h.version.Load() != version {
		version = protocol.RemovalInProgress
	}
	return protocol.Removals{Horizon: h.offset.Load(), Version: version}
}

// Covered returns the end of the compactions that have started.
func (h *Horizon) Covered() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.covered
}

// Cover records that a compaction of the offsets below end is about to start.
func (h *Horizon) Cover(end int64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.saveLocked(h.offset.Load(), max(h.covered, end))
}

// BeginRemoval raises the horizon to offset before a segment is replaced. The caller must call
// EndRemoval once the replacement is visible or has failed.
func (h *Horizon) BeginRemoval(offset int64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.version.Store(protocol.RemovalInProgress)
	return h.saveLocked(max(h.offset.Load(), offset), h.covered)
}

// EndRemoval ends the removal in progress, if there is one.
func (h *Horizon) EndRemoval() {
	h.version.CompareAndSwap(protocol.RemovalInProgress, versions.Add(1))
}

// Extend prepares for appends at end, the log end offset, from a log whose horizon is source. It
// drops the part of the horizon that applied to truncated records or to an abandoned copy.
func (h *Horizon) Extend(end, source int64) error {
	next := func() int64 {
		if source > end {
			return source
		}
		return min(h.offset.Load(), end)
	}
	if next() == h.offset.Load() {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.saveLocked(next(), h.covered)
}

func (h *Horizon) saveLocked(offset, covered int64) error {
	if offset == h.offset.Load() && covered == h.covered {
		return nil
	}
	err := logdir.WriteHorizon(h.fsys, h.dir, logdir.Horizon{Offset: offset, Covered: covered})
	if err == nil {
		h.offset.Store(offset)
		h.covered = covered
	}
	return err
}

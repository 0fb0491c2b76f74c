package log

import (
	"sync"
	"sync/atomic"
)

// A syncer makes the files of a log durable and tracks how far they are. It runs concurrently with
// the writer and with readers.
type syncer struct {
	dir      *directory
	list     *segmentList
	sidecars sidecars
	syncMu   sync.Mutex // held by Sync and by operations that exclude it

	// All offsets below durable are synced. recoveryPoint is the value for the owner's checkpoint.
	// Invariant: recoveryPoint <= durable <= the log end.
	durable, recoveryPoint atomic.Int64
}

// Durable returns the offset below which everything is synced.
func (y *syncer) Durable() int64 { return y.durable.Load() }

// RecoveryPoint returns the value that the owner should checkpoint for Recovery.RecoveryPoint.
//
// It is at most Durable. It stays below the end of a non-empty active segment, whose indexes are
// incomplete and must be rebuilt after a crash. It may be below the log start, because a crash can
// undo an increase of the start.
func (y *syncer) RecoveryPoint() int64 { return y.recoveryPoint.Load() }

// setSyncPoints sets the durable offset and the recovery point. Sync must not be running.
func (y *syncer) setSyncPoints(offset int64) {
	y.recoveryPoint.Store(offset)
	y.durable.Store(offset)
}

// lowerSyncPoints caps the durable offset and the recovery point at offset. Sync must not be
// running.
func (y *syncer) lowerSyncPoints(offset int64) {
	y.recoveryPoint.Store(min(y.recoveryPoint.Load(), offset))
	y.durable.Store(min(y.durable.Load(), offset))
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

// LowerRecoveryPoint caps the recovery point at offset. An owner that checkpoints the result before
// it truncates has no stale checkpoint after a crash. It must exclude Sync until it has truncated.
func (y *syncer) LowerRecoveryPoint(offset int64) {
	y.recoveryPoint.Store(min(y.recoveryPoint.Load(), offset))
}

// Sync makes all offsets below upTo durable and advances the recovery point. upTo is capped at the
// log end. Sync may run concurrently with appends and does not block them. An error fails the log,
// because the state of the disk is unknown and a second fsync would not report it.
//
// Sync skips the indexes of the active segment, so the recovery point stays below their first
// unsynced entry. AdvanceRecoveryPoint moves it further.
func (y *syncer) Sync(upTo int64) error { return y.syncTo(upTo, skipIndexes) }

// AdvanceRecoveryPoint is like Sync, but also syncs the indexes of the active segment, so that
// recovery can skip the data below upTo. It must follow WriteIndexes: upTo is the log end at that
// call, and written is its result.
func (y *syncer) AdvanceRecoveryPoint(upTo int64, written bool) error {
	if written {
		return y.syncTo(upTo, syncIndexes)
	}
	return y.syncTo(upTo, emptyIndexes)
}

// indexSync selects how a sync treats the indexes of the active segment.
type indexSync uint8

const (
	skipIndexes  indexSync = iota
	syncIndexes            // the files contain every entry below upTo
	emptyIndexes           // there are no entries below upTo
)

func (y *syncer) syncTo(upTo int64, indexes indexSync) error {
	y.syncMu.Lock()
	defer y.syncMu.Unlock()
	if err := y.syncSidecars(); err != nil {
		return err
	}
	point, err := y.flush(upTo, indexes)
	if err == nil {
		storeMax(&y.recoveryPoint, point)
	}
	return err
}

// writeOutTail is the number of trailing bytes that WriteOut skips to avoid blocking the writer.
// File systems may lock up to 2 MiB as one unit.
const writeOutTail = 2 << 20

// writeOutBytes is the size of one writeback request. It is large enough to keep the disk busy and
// small enough not to delay other I/O for long, or to look like a hanging disk.
const writeOutBytes = 8 << 20

// WriteOut writes back most of the data appended to the active segment since the last call. This
// shortens the next Sync. A long fsync can stall Append, probably on the last page of the file. An
// error fails the log.
func (y *syncer) WriteOut() error {
	y.syncMu.Lock()
	defer y.syncMu.Unlock()
	if err := y.dir.writable(); err != nil {
		return err
	}
	s := y.list.active()
	end := s.size.Load() - writeOutTail
	h := s.data.current.Load()
	if end <= s.written || h == nil || !h.tryAcquire() { // a file is synced before it is closed
		return nil
	}
	defer h.release()
	for s.written < end {
		to := min(s.written+writeOutBytes, end)
		if err := h.WriteOut(s.written, to); err != nil && !s.removed.Load() {
			return y.dir.fail("write out "+s.data.path(), err)
		}
		s.written = to
	}
	return nil
}

// Flush is like Sync, but does not move the recovery point. The owner uses it while it has
// unwritten state that the recovery point would cover.
func (y *syncer) Flush(upTo int64) error {
	y.syncMu.Lock()
	defer y.syncMu.Unlock()
	_, err := y.flush(upTo, skipIndexes)
	return err
}

// flush makes all offsets below upTo durable and returns the recovery point that this permits. The
// caller must hold syncMu.
func (y *syncer) flush(upTo int64, indexes indexSync) (point int64, err error) {
	if err := y.dir.writable(); err != nil {
		return 0, err
	}
	upTo = min(upTo, y.list.end.Load())
	segs := *y.list.segments.Load()
	active := segs[len(segs)-1]
	switch {
	case active.indexed >= upTo:
		indexes = skipIndexes // already durable
	case indexes == emptyIndexes:
		active.indexed = upTo
	}
	if indexes != syncIndexes && upTo <= y.durable.Load() && !y.dir.isDirty() &&
		(upTo > active.base || upTo <= y.recoveryPoint.Load()) {
		return active.safeRecoveryPoint(upTo), nil
	}
	for i, s := range segs {
		if s.synced || s.base >= upTo {
			continue
		}
		// Recovery rebuilds the indexes of the active segment, but trusts those of the others.
		files := s.files()
		last := i+1 == len(segs)
		n := len(files)
		if last && indexes != syncIndexes {
			n = 1
		}
		for k, f := range files[:n] {
			if k == 0 && last && upTo <= y.durable.Load() {
				continue
			}
			if err := f.syncOrFail(); err != nil {
				return 0, err
			}
		}
		s.synced = !last
		if n > 1 {
			s.indexed = max(s.indexed, upTo)
		}
	}
	if y.dir.isDirty() {
		if err := y.dir.sync(); err != nil {
			return 0, err
		}
	}
	storeMax(&y.durable, upTo)
	return active.safeRecoveryPoint(upTo), nil
}

// safeRecoveryPoint returns the highest valid recovery point when the active segment s is synced up
// to durable. It stays below unsynced index entries and below the end of a non-empty segment. That
// end may become the base of the next segment, and recovery would then trust a time index whose
// final entry is not durable.
func (s *segment) safeRecoveryPoint(durable int64) int64 {
	if durable <= s.base {
		return durable
	}
	if s.offsets.entries() > 0 {
		durable = min(durable, s.indexed)
	}
	return max(s.base, durable-1)
}

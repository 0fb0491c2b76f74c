package partition

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"oncelog/controlmarkers"
	"oncelog/idempotence"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A recovery rebuilds the producer state, transaction indexes and leader epochs after a crash. It
// starts from the newest snapshot that is known to be durable. The log passes it the batches of its
// own recovery scan, so nothing is read twice.
type recovery struct {
	*producerState
	task  *loadTask
	point int64              // the checkpointed recovery point
	table *idempotence.Table // becomes that of the producerState
	base  int64              // base offset of the first scanned segment; -1 before Begin
	from  int64              // the table already covers the batches below this offset

	// abortAtPoint is set if the batch at the recovery point is an abort marker that the table
	// already covers.
	abortAtPoint bool

	latestEpoch int32
	epochs      epochs // of the scanned batches, in their order
	segments    []recoveredSegment
	// pendingSnapshot is the end offset of the previous segment if its snapshot was deferred, or
	// -1. A snapshot without producers is needed only if more batches follow.
	pendingSnapshot int64
}

// recoveredSegment holds the aborted transactions found in one segment.
type recoveredSegment struct {
	base    int64
	aborted controlmarkers.Index // only markers at or above recovery.from
}

func newRecovery(s *producerState, point int64) *recovery {
	return &recovery{producerState: s, point: point, base: -1, latestEpoch: -1, pendingSnapshot: -1}
}

// Begin restores the producer state at the start of the scan and removes newer snapshots.
func (r *recovery) Begin(l *log.Log, others []string, from int64) error {
	r.log = l
	r.snapshots.offsets = offsetsOf(others, log.ExtSnapshot)
	base := floorBase(l, from)
	for _, s := range l.Segments() {
		if s.Base == base {
			r.task.advance(s.Size) // the segment ends where the scan begins
		}
	}
	if next := r.point + 1; next > base {
		hasWindow := slices.Contains(offsetsOf(others, logdir.ExtWindow), next)
		complete, err := r.snapshotComplete(next, hasWindow)
		if err == nil && !complete {
			err = r.snapshots.remove(next)
		}
		if err != nil {
			return err
		}
	}
	return r.restoreProducers(base, from)
}

// snapshotComplete reports whether a snapshot directly after the recovery point is usable. It is
// durable if it was written to advance the recovery point. If a roll after a restart wrote it, the
// crash may have lost its window file, and read would not treat that as an error.
func (r *recovery) snapshotComplete(offset int64, hasWindow bool) (bool, error) {
	if hasWindow || !slices.Contains(r.snapshots.offsets, offset) {
		return true, nil
	}
	st, err := r.env.fsys.Stat(r.path(offset, log.ExtSnapshot))
	if err != nil {
		return false, err
	}
	// Without producers there is no window file.
	return st.Size() <= idempotence.EmptySnapshotSize, nil
}

// snapshotEmpty reports whether a snapshot file is empty, as after a kill between create and write.
func (r *recovery) snapshotEmpty(offset int64) bool {
	st, err := r.env.fsys.Stat(r.path(offset, log.ExtSnapshot))
	return err == nil && st.Size() == 0
}

func (r *recovery) restoreProducers(base, from int64) error {
	r.base = base
	r.from = from
	// The batch at the recovery point is scanned although it is durable. A snapshot directly after
	// it is valid if the scan confirms the batch.
	newest := from
	if from > base {
		newest = max(from, r.point+1)
	}
	for _, offset := range slices.Clone(r.snapshots.offsets) {
		if offset > newest || offset >= r.point && r.snapshotEmpty(offset) {
			if err := r.snapshots.remove(offset); err != nil {
				return err
			}
		}
	}
	r.table = idempotence.New()
	at, err := r.snapshots.loadNewest(r.table, newest, r.env.openedAt.UnixMilli())
	if err != nil {
		return err
	}
	if at < from {
		err = r.replay(r.table, at, from, nil)
	}
	r.from = max(at, from)
	r.producerState.table = r.table
	return err
}

// Batch applies one scanned batch.
func (r *recovery) Batch(segment int64, h *protocol.BatchHeader, b protocol.Batch) error {
	r.task.scan(int64(h.Size))
	if r.pendingSnapshot >= 0 {
		r.snapshots.write(r.table, r.pendingSnapshot)
		r.pendingSnapshot = -1
	}
	n := len(r.segments)
	if n == 0 || r.segments[n-1].base != segment {
		r.segments = append(r.segments, recoveredSegment{base: segment})
		n++
	}
	if h.LeaderEpoch != r.latestEpoch {
		r.latestEpoch = h.LeaderEpoch
		r.epochs = append(r.epochs, logdir.EpochStart{Epoch: h.LeaderEpoch, Start: h.BaseOffset})
	}
	if h.BaseOffset < r.from {
		if b != nil && h.Control() {
			m, ok, _ := controlmarkers.Decode(b)
			r.abortAtPoint = ok && !m.Commit
		}
		return nil
	}
	if b == nil && h.Control() {
		return fmt.Errorf("control batch at %d has %d bytes: %w",
			h.BaseOffset, h.Size, log.ErrCorrupt)
	}
	now := r.env.openedAt.UnixMilli()
	return replayBatch(r.table, b, h, now, addAbortedTo(&r.segments[n-1].aborted))
}

// End writes a snapshot at the end of a scanned segment, as Kafka does.
func (r *recovery) End(s log.Segment) error {
	if n := len(r.segments); n == 0 || r.segments[n-1].base != s.Base {
		r.segments = append(r.segments, recoveredSegment{base: s.Base})
	}
	if producers, _ := r.table.Len(); producers > 0 && s.Next >= r.from {
		r.snapshots.write(r.table, s.Next)
	} else {
		r.pendingSnapshot = s.Next
	}
	return nil
}

// finish updates the transaction index and the epochs. It must run after openDerivedState.
func (r *recovery) finish(epochs *epochCache, compacted bool) error {
	if r.from > r.log.End() || floorBase(r.log, r.base) != r.base {
		// The log lacks data that the restored state depends on.
		if err := r.restart(); err != nil {
			return err
		}
	}
	level := slog.LevelWarn
	if compacted {
		level = slog.LevelInfo // compaction may have removed entries since their checkpoint
	}
	// The files must be whole, because resume reads them.
	if err := errors.Join(r.txns.repairShort(level), r.txns.flush()); err != nil {
		return err
	}
	for _, s := range r.segments {
		var err error
		if s.base < r.from {
			err = r.txns.resumeOrRepair(s.base, r.from, s.aborted)
		} else {
			err = r.txns.replace(s.base, s.aborted)
		}
		if err != nil {
			return err
		}
	}
	if err := r.indexAbortAtPoint(); err != nil {
		return err
	}
	if len(r.epochs) > 0 { // the checkpoint may predate a truncation
		epochs.truncate(r.epochs[0].Start)
	}
	for _, e := range r.epochs {
		if e.Start <= r.log.Start() {
			epochs.set(nil) // deleted records may have diverged in an unclean election
		}
		epochs.begin(e.Epoch, e.Start)
	}
	epochs.trim(r.log.Start())
	return nil
}

// indexAbortAtPoint restores the index entry of an abort marker that was not replayed. A roll or an
// interrupted recovery may have written the snapshot after the marker but not that entry.
func (r *recovery) indexAbortAtPoint() error {
	if !r.abortAtPoint {
		return nil
	}
	found, err := r.txns.collect(nil, r.point, r.point+1)
	if err != nil || len(found) > 0 && found[0].Last == r.point {
		return err
	}
	return r.txns.rebuild(r.base)
}

// restart discards the rebuilt state and replays the opened log from a segment base.
func (r *recovery) restart() error {
	base := floorBase(r.log, min(r.base, r.log.End()))
	*r = *newRecovery(r.producerState, 0)
	if err := r.restoreProducers(base, base); err != nil {
		return err
	}
	for _, s := range r.log.Segments() {
		if s.Base < base {
			continue
		}
		for b, err := range r.log.Batches(s.Base) {
			if err != nil {
				return err
			}
			h := b.Header()
			if h.BaseOffset >= s.Next {
				break
			}
			if err := r.Batch(s.Base, &h, b); err != nil {
				return err
			}
		}
		if err := r.End(s); err != nil {
			return err
		}
	}
	return nil
}

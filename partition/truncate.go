package partition

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/log"
)

// A follower removes records in these steps:
//
//  1. The recovery point, the high watermark and the first dirty offset are lowered to the new end.
//     Each checkpoint that may hold a higher value is written.
//  2. The snapshots beyond the new end are removed.
//  3. The log is truncated durably. This is the commit point.
//  4. The transaction index, the leader epochs and the producer state are truncated.
//
// Step 1 makes a recovery derive everything beyond the new end from the log, whichever steps were
// completed. The files of steps 2 and 4 are synced before the recovery point moves again.
//
// Records that the leader lacks may first be copied; see rescue.go.

// Diverged truncates the log after the leader has reported where an epoch ends in its own log
// (KIP-279). If this replica lacks that epoch, the next fetch may diverge again, at a lower one.
func (f *Follower) Diverged(leader EpochEnd, now time.Time) error {
	return f.DivergedInGap(leader, 0, now)
}

// DivergedInGap is like Diverged, if the leader has compacted the last gap offsets of this log.
// Their records do not count as lost. See [ReadResult] for a negative gap.
func (f *Follower) DivergedInGap(leader EpochEnd, gap int64, now time.Time) error {
	offset := leader.EndOffset
	if own := f.p.epochs.get().end(leader.Epoch, f.end); own.EndOffset >= 0 {
		offset = min(offset, own.EndOffset)
	}
	if gap < 0 && f.p.view.highWatermark() <= leader.EndOffset {
		gap = f.end - (leader.EndOffset + gap) // no record after that gap is known as committed
	}
	gap = max(gap, 0)
	if offset >= 0 && offset < min(f.end, f.p.log.Start()) {
		return f.discard(offset, f.end-gap, now)
	}
	return f.truncate(offset, f.end-gap, now)
}

// discard empties a log that is of no use if it ends at offset, so that it is copied again.
func (f *Follower) discard(offset, gap int64, now time.Time) error {
	from := min(offset, f.p.log.Start())
	return f.truncateKeeping(offset, gap, true, func() error {
		return f.restartLocked(f.recopyFrom(from), now)
	})
}

// DropUnmatched restarts the log at leaderStart, the leader's log start offset, if it ends there or
// earlier and has not been matched with this leader's. The leader has no epochs for deleted
// records, so it cannot detect a divergence among them, which would leave wrong producer state.
// Call it after Diverged.
func (f *Follower) DropUnmatched(leaderStart int64, now time.Time) error {
	if f.end > leaderStart {
		return nil
	}
	f.p.mu.Lock()
	unmatched := f.p.log.Start() < f.end && f.p.mu.following.matched != f.epoch+1
	f.p.mu.Unlock()
	if !unmatched {
		return nil
	}
	if f.p.cfg.Load().Tiered {
		return ErrNeedsTail
	}
	return f.Restart(leaderStart, now)
}

// Truncate removes the batches that end at or above offset, which must be below the log end offset.
// The leader lacks them, so committed ones are kept in a stray directory.
func (f *Follower) Truncate(offset int64, now time.Time) error {
	return f.truncate(offset, f.end, now)
}

func (f *Follower) truncate(offset, gap int64, now time.Time) error {
	if offset < 0 || offset >= f.end {
		return fmt.Errorf("truncation to %d, the log ends at %d: %w",
			offset, f.end, kerr.OffsetOutOfRange)
	}
	if offset < gap && f.mayLoseMirrored(offset) {
		if err := f.SetAside(offset); err != nil {
			return err
		}
		f.p.mirror.truncatedEnd.Store(max(f.end, f.p.Mirror().TruncatedEnd()))
	}
	if offset < f.p.mirroredHorizon() || f.leaderRefills(offset) {
		return f.discard(offset, gap, now)
	}
	return f.truncateKeeping(offset, gap, offset < f.p.view.highWatermark(), func() error {
		return f.removeFromLocked(offset, now)
	})
}

// mayLoseMirrored reports whether a mirror's follower may truncate records that its leader has
// never had. The source has committed them, also above the high watermark, and may be gone.
func (f *Follower) mayLoseMirrored(offset int64) bool {
	p := f.p
	p.mu.Lock()
	defer p.mu.Unlock()
	state := &p.mu.following
	switch {
	case offset >= f.end:
		return false
	case p.mirror.at(f.epoch): // A leader that had them is installing a new copy.
		return state.matched != f.epoch+1
	}
	// A promotion has counted what it removes only if the replica has followed the last leader.
	return p.mirror.copies.Load() && state.matched < f.epoch
}

// leaderRefills reports whether a mirror's leader, whose log diverges at offset, may be installing
// a new copy. The old log must then be set aside whole.
func (f *Follower) leaderRefills(offset int64) bool {
	p := f.p
	return p.mirror.at(f.epoch) && offset < p.view.highWatermark() && p.Mirror().History().Compacted
}

func (f *Follower) removeFromLocked(offset int64, now time.Time) error {
	l := f.p.log
	if offset >= l.Start() {
		for b, err := range l.Batches(offset) {
			if err != nil {
				return err
			}
			offset = min(offset, b.Header().BaseOffset)
			break
		}
	}
	if offset < l.Start() {
		return f.restartLocked(offset, now)
	}
	return f.truncateLocked(offset, f.p.env.clock.At(now))
}

// Restart removes all records and derived state. The log then starts at offset. It keeps no copy:
// the leader must have the records, or have deleted them on purpose.
func (f *Follower) Restart(offset int64, now time.Time) error {
	return f.whileTruncating(true, func() error { return f.restartLocked(offset, now) })
}

// whileTruncating calls remove while appends and syncs are excluded. Only committed records are
// compacted, so the cleaner is excluded only if those are removed. remove must fail the partition
// itself if it meets a full disk after its first change.
func (f *Follower) whileTruncating(committed bool, remove func() error) (err error) {
	p := f.p
	defer p.failOnPanic(&err)
	if committed {
		p.env.cleaner.exclude(p)
		defer p.env.cleaner.include(p)
	}
	p.syncMu.Lock()
	defer p.syncMu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := f.checkLocked(); err != nil {
		return err
	}
	if err := p.loadProducersLocked(); err != nil {
		return err
	}
	// Pending writes come first, so that a full disk fails the call before anything has changed.
	err = errors.Join(p.producers.txns.flush(), p.log.Quiesce())
	if err == nil {
		p.mirror.filled.Store(false)
		err = remove()
	}
	if err != nil {
		err = p.storageErrorLocked(err)
		if p.Err() == nil {
			p.publishLocked() // The log has stayed, so a mirror's leader commits its records again.
		}
		return err
	}
	f.end = p.log.End()
	p.mu.following.loadedEnd = min(p.mu.following.loadedEnd, f.end)
	p.syncs.afterChange()
	if err := p.setProducersLocked(p.producers.table); err != nil {
		return p.fail(err)
	}
	return nil
}

func (f *Follower) truncateLocked(offset int64, now time.Time) error {
	p := f.p
	level := slog.LevelDebug
	highWatermark := p.view.highWatermark()
	if offset < highWatermark {
		level = slog.LevelWarn // after an unclean election
	}
	if err := f.lowerCheckpointsLocked(offset); err != nil {
		return err
	}
	if err := p.producers.snapshots.removeFrom(offset + 1); err != nil {
		return err
	}
	removed, err := p.log.TruncateTo(offset, now)
	if err == nil {
		err = errors.Join(f.dropSegmentsLocked(removed),
			p.producers.txns.resumeOrRepair(floorBase(p.log, offset), offset, nil),
			p.noteEndInGap())
	}
	p.epochs.truncate(offset)
	if err == nil && !p.producers.table.Rollback(offset) {
		p.producers.table.Reset()
		err = p.producers.snapshots.restoreAt(now.UnixMilli(), p.producers.table, offset)
	}
	if err != nil {
		return p.fail(err)
	}
	p.logger().Log(context.Background(), level, "truncated the log to match the leader",
		"offset", offset, "end", f.end, "high watermark", highWatermark, "epoch", f.epoch)
	return nil
}

func (f *Follower) restartLocked(offset int64, now time.Time) error {
	return f.restartAfterLocked(offset, now, func() error { return nil })
}

// restartAfterLocked calls prepare just before it resets the log.
func (f *Follower) restartAfterLocked(offset int64, now time.Time, prepare func() error) error {
	p := f.p
	// The first offset must be durable even if no record follows: the replica is then in sync.
	if err := p.syncNewFilesLocked(); err != nil {
		return err
	}
	start := p.log.Start()
	if p.log.Size() > 0 || offset < start {
		if err := f.lowerCheckpointsLocked(min(offset, p.log.First())); err != nil {
			return err
		}
	}
	// The epoch checkpoint is emptied first, because recovery keeps its entries below the new log.
	known := p.epochs.get()
	p.epochs.set(nil)
	err := p.epochs.save(math.MaxInt64)
	if err == nil {
		err = p.producers.snapshots.removeFrom(offset)
	}
	if err == nil {
		err = prepare()
	}
	var held string
	if err == nil {
		held, err = p.prepareHoldLocked()
	}
	if err != nil {
		p.epochs.set(known)
		return err
	}
	staged := p.beginAside(f.restartKindLocked(offset, now), p.log.Size())
	removed, err := p.log.ResetTo(offset, now)
	if err == nil { // Otherwise the next start does that.
		p.finishAside(staged, removed)
		err = p.hold(held)
	}
	if err == nil {
		err = errors.Join(f.dropSegmentsLocked(removed), p.producers.snapshots.removeFrom(0))
	}
	p.producers.table.Reset()
	p.producers.unstableFloor = offset
	p.mu.replayBytes = 0
	if err == nil && offset < start {
		p.publishLocked()
		err = p.env.dir.checkpointAll() // the old log start offset would hide new records
	}
	if err != nil {
		return p.fail(err)
	}
	p.logger().Info("restarted the log to match the leader",
		"offset", offset, "start", start, "end", f.end, "epoch", f.epoch)
	return nil
}

// lowerCheckpointsLocked durably lowers the checkpointed offsets that cover records at or above
// offset. Usually none does, and nothing is written.
func (f *Follower) lowerCheckpointsLocked(offset int64) error {
	p := f.p
	state := &f.p.mu.following
	state.highWatermark = min(state.highWatermark, offset)
	p.view.Lock()
	o := &p.view.offsets
	// A clean shutdown checkpoints a recovery point that is one above the reopened log's.
	if offset < o.HW || offset <= p.log.RecoveryPoint()+1 {
		state.staleCheckpoints = true
	}
	o.HW = min(o.HW, max(offset, o.Start))
	o.LSO = min(o.LSO, o.HW)
	p.view.Unlock()
	if !state.staleCheckpoints {
		return nil
	}
	p.log.LowerRecoveryPoint(max(0, offset-1))
	firstDirty, compacted := p.cleaning.checkpoint()
	p.cleaning.setCheckpoint(min(firstDirty, offset), compacted)
	err := p.env.dir.checkpointAll()
	state.staleCheckpoints = err != nil
	return err
}

// dropSegmentsLocked removes what belongs to the segments that the log has removed.
func (f *Follower) dropSegmentsLocked(removed []log.Removed) (err error) {
	p := f.p
	for _, r := range removed {
		err = errors.Join(err, r.Unlink(p.env.fsys), p.producers.txns.drop(r.Base))
	}
	if p.mu.dir.created {
		p.log.DirChanged()
	}
	return err
}

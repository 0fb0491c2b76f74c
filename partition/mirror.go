package partition

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/log"
)

// In a mirrored leader epoch, the leader appends the batches of another cluster instead of those of
// clients. They keep that cluster's epochs, which are lower, so the local epoch never enters the
// log. The followers replicate as usual, apart from fingerprint.go.
//
// A consumer may arrive from the other cluster with a position that the mirror has not reached. So
// in such an epoch, neither the log nor its last epoch has an end that a consumer can exceed.

// errMirrored rejects an append in a mirrored epoch. Producers retry it.
var errMirrored = fmt.Errorf("the partition is a mirror: %w", kerr.NotEnoughReplicas)

type mirrorState struct {
	until atomic.Int32 // the leader epochs below it are mirrored
	// cutAt is the last leader epoch, plus 1, at which Cut has found only mirrored batches.
	cutAt atomic.Int32
	// keepFrom bounds compaction if config.Topic.Mirrored is set. It only grows.
	keepFrom atomic.Int64
	copies   atomic.Bool // see SetCopy
	released atomic.Bool // see Release
	aside    atomic.Bool // the replica is deleted, and its records are set aside
	staged   atomic.Bool // the directory may have files of a Replacement, or an interimLog
	filled   atomic.Bool // the log was filled from the committed copy, and not truncated since
	// wholeFrom is the offset from which no segment lacks records, or nil before their check.
	wholeFrom atomic.Pointer[int64]
	// readyFor is the log end offset in the name of the ready copy, or nil.
	readyFor atomic.Pointer[int64]
	// promotedAt has the last mirrored epoch and the end that the promotion has given it, or nil.
	promotedAt atomic.Pointer[EpochEnd]

	retained atomic.Bool               // see Retain
	paused   atomic.Bool               // see PauseCompaction
	precious atomic.Bool               // see KeepOldLog
	keptAt   atomic.Pointer[time.Time] // see KeptAt
	unkeptAt atomic.Pointer[time.Time] // see UnkeptAt

	trimmed      atomic.Int64               // see KeepTrimmed
	truncatedEnd atomic.Int64               // see TruncatedEnd
	sourceSize   atomic.Pointer[SourceSize] // see SetSourceSize
}

func (s *mirrorState) at(epoch int32) bool { return epoch >= 0 && epoch < s.until.Load() }

// mirroredHorizon returns the removal horizon in a mirror, and otherwise 0. A log that is copied
// anew lacks records because of later ones, which no other replica may have. So unlike other logs,
// it is right only if it reaches its own horizon under the same leader.
func (p *Partition) mirroredHorizon() int64 {
	if !p.cfg.Load().Mirrored {
		return 0
	}
	return p.horizon.Since(0).Horizon
}

// Mirror is the interface of a replica in a cluster that copies another. It is safe for concurrent
// use.
type Mirror struct{ p *Partition }

// Mirror returns the Mirror of p.
func (p *Partition) Mirror() Mirror { return Mirror{p} }

// Mark makes the leader epochs up to epoch mirrored. It must precede the replica's role in that
// one.
func (m Mirror) Mark(epoch int32) { m.p.mirror.until.Store(epoch + 1) }

// SetCopy sets whether the records are still those of the source. A truncation then raises no
// alert.
func (m Mirror) SetCopy(copies bool) { m.p.mirror.copies.Store(copies) }

// PromotedAt sets where a promotion has ended the mirrored epochs. It must precede SetCopy(false),
// because a fetch may truncate the later records before Cut does, and they are no loss.
func (m Mirror) PromotedAt(end EpochEnd) { m.p.mirror.promotedAt.Store(&end) }

// promotedEnd returns the offset from which a promotion has given up the records of this log.
func (p *Partition) promotedEnd() int64 {
	at := p.mirror.promotedAt.Load()
	if at == nil || p.epochs.get().at(p.log.End()-1) > at.Epoch {
		return math.MaxInt64
	}
	return at.EndOffset
}

// Follower returns the Follower through which the leader of a mirrored epoch appends. It uses only
// the records and the removal horizon of a response.
func (m Mirror) Follower(epoch int32) *Follower {
	f := NewFollower(m.p, epoch)
	f.leads = true
	return f
}

// KeepFrom allows compaction below offset. A record at or above it may still be truncated, so it
// must not supersede any other.
func (m Mirror) KeepFrom(offset int64) {
	p := m.p
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.mirror.keepFrom.Load()
	if offset <= old {
		return
	}
	p.mirror.keepFrom.Store(offset)
	if p.Err() == nil && p.cfg.Load().CleanupCompact &&
		(offset == math.MaxInt64 || floorBase(p.log, offset) > old) {
		p.env.cleaner.enqueue(p)
	}
}

// PauseCompaction says whether compaction must wait, at most until the promotion.
func (m Mirror) PauseCompaction(pause bool) { m.p.mirror.paused.Store(pause) }

// compactionLimit returns the offset below which a log with config.Topic.Mirrored may be compacted.
func (s *mirrorState) compactionLimit() int64 {
	if s.paused.Load() && s.copies.Load() {
		return 0
	}
	return s.keepFrom.Load()
}

// Trim raises the leader's log start offset, at most to the high watermark. It does nothing once
// the promotion is complete.
func (m Mirror) Trim(offset int64) (err error) {
	p := m.p
	defer p.failOnPanic(&err)
	now := p.env.clock.At(time.Now())
	unexpired, err := m.trim(offset, now)
	if unexpired && err == nil { // The next periodic check may come after the promotion.
		return p.applyRetention(now)
	}
	return err
}

func (m Mirror) trim(offset int64, now time.Time) (unexpired bool, _ error) {
	p := m.p
	p.mu.Lock()
	defer p.mu.Unlock()
	o, err := p.view.checkLeader(-1)
	offset = min(offset, o.HW)
	if err != nil || !p.mirror.copies.Load() || offset <= p.log.Start() {
		return false, err
	}
	unexpired = p.trimsUnexpiredLocked(offset, now)
	if err := p.trimLocked(offset); err != nil || !unexpired {
		return false, err
	}
	return true, p.prepareUnexpiredLocked(now)
}

// CheckpointStarts makes the log start offsets durable. A crash would otherwise undo the trims of
// the last minute.
func (d *LogDirs) CheckpointStarts() (err error) {
	for dir := range d.usable() {
		err = errors.Join(err, dir.checkpointRecoveryPoints())
	}
	return err
}

// History describes a log without reading it.
type History struct {
	Horizon   int64 // the removal horizon; see removals.go
	TxnEnd    int64 // no batch at or above it belongs to a transaction
	Compacted bool  // the log may lack records, now or later
	HasGaps   bool  // the log has been compacted, here or on the source
}

// AbortedAcross returns the aborted transactions that begin before an offset, and reach it.
func (m Mirror) AbortedAcross(offset int64) (list []AbortedTxn, _ error) {
	found, err := m.p.collectAborted(nil, offset, offset+1)
	for _, a := range found {
		if a.First < offset {
			list = append(list, AbortedTxn{a.ProducerID, a.First})
		}
	}
	return list, err
}

// History returns the history of the replica's log.
func (m Mirror) History() History {
	p := m.p
	_ = p.loadProducers() // a failure takes the replica offline
	_, compacted := p.cleaning.checkpoint()
	p.mu.Lock()
	defer p.mu.Unlock()
	horizon := p.horizon.Since(0).Horizon
	return History{
		Horizon: horizon, TxnEnd: p.producers.txnEnd,
		Compacted: compacted || p.cfg.Load().CleanupCompact,
		// Only the horizon shows the gaps within batches that were copied.
		HasGaps: compacted || p.log != nil && horizon > p.log.Start(),
	}
}

// Cleaned returns the offset below which records may have superseded earlier ones in this replica.
// It is durable before the cleaner removes any.
func (m Mirror) Cleaned() int64 { return m.p.horizon.Covered() }

// Size returns the bytes of the batches from the log's start on, or -1 if they cannot be read.
func (m Mirror) Size() int64 {
	if m.p.log == nil {
		return -1
	}
	o := m.p.Offsets()
	n, err := m.p.log.Distance(o.Start, o.End)
	if err != nil {
		return -1
	}
	return n
}

// WrittenAt returns when this node has last written a batch of the log, by the time of its file. It
// is zero for an empty log, and the present if that is unknown.
func (m Mirror) WrittenAt() time.Time {
	if m.p.Err() != nil {
		return time.Now()
	}
	for _, s := range slices.Backward(m.p.log.Segments()) {
		if s.Size == 0 {
			continue
		}
		millis, err := m.p.log.LastModified(s.Base)
		if err != nil {
			return time.Now()
		}
		return time.UnixMilli(millis)
	}
	return time.Time{}
}

// InSyncStart returns the lowest log start offset of the in-sync replicas, as their leader knows
// it.
func (m Mirror) InSyncStart() (int64, error) {
	r, err := m.p.Leader().Replication(nil)
	low := m.p.Offsets().Start
	for _, f := range r.Followers {
		if f.InISR {
			low = min(low, f.Start)
		}
	}
	return low, err
}

// Damaged reports whether the replica is offline because it has lost records.
func (m Mirror) Damaged() bool { return m.p.damaged }

// Corrupt reports whether this process has found records of the replica to be corrupt or missing.
func (m Mirror) Corrupt() bool { return m.p.Damaged() || m.p.corrupt.Load() }

// Unreadable reports whether the replica has been marked as [Unreadable].
func (m Mirror) Unreadable() bool { return m.p.unreadable.Load() }

// ReadsWhole reads all batches of a replica without a fault, and reports whether they are intact.
// Damage marks the replica as Unreadable. So does a gap in a log that cannot have any.
func (m Mirror) ReadsWhole(ctx context.Context) bool {
	p := m.p
	if m.Unreadable() || !m.CheckSegments(ctx) {
		return false
	}
	result := ReadResult{p: p, truncations: p.log.Truncations()}
	history := m.History()
	next := p.log.Start()
	for b, err := range p.Batches(next) {
		if err != nil || ctx.Err() != nil || m.Unreadable() {
			return false
		}
		h := b.Header()
		if h.BaseOffset > max(next, p.log.Start()) && !history.Compacted && !history.HasGaps {
			history = m.History() // A compaction may have begun meanwhile.
			if !history.Compacted && !history.HasGaps {
				result.Failed(fmt.Errorf("%w: no batch has offset %d", log.ErrLost, next))
			}
		}
		next = h.LastOffset() + 1
	}
	return !result.Truncated() && !m.Unreadable() && p.Err() == nil
}

// CheckSegments marks the replica as Unreadable if the end of a segment is damaged, or if a segment
// is missing. It reports whether it has come to a result.
func (m Mirror) CheckSegments(ctx context.Context) (checked bool) {
	if m.p.Err() != nil {
		return false
	}
	_, err := m.p.checkSegmentEnds(ctx)
	return err == nil || m.Unreadable()
}

// Empty reports whether the log has no batch.
func (m Mirror) Empty() bool { return LastEpoch(m.p).Epoch < 0 }

// Cut truncates the log to end before the replica leads or follows at epoch. A log with a batch of
// an epoch above lastMirrored has been truncated already. The removed records of clients are set
// aside.
func (m Mirror) Cut(end int64, lastMirrored, epoch int32, now time.Time) error {
	p := m.p
	if _, err := p.view.checkLeader(epoch); err == nil {
		return nil
	}
	if err := p.Follow(epoch); err != nil {
		return err
	}
	f := NewFollower(p, epoch)
	at, err := f.Position()
	if err != nil || at.LastEpoch > lastMirrored {
		return err
	}
	p.mirror.cutAt.Store(epoch + 1)
	if at.End <= end {
		return nil
	}
	if end > p.log.Start() { // no follower could reach an end that is not that of a batch
		from, to, err := log.Gap(p.log, end-1)
		if err != nil {
			return p.readError(err)
		}
		if from < to {
			end = from
		}
	}
	if !p.mirror.copies.Load() { // The promotion has not seen this replica.
		if err := f.SetAside(end); err != nil {
			return err
		}
	} else if p.keepsAside() && !p.cfg.Load().RollEarly {
		if err := f.SetAside(end); err != nil { // Damage there must not stop the promotion.
			p.logger().Warn("cannot keep the records that the promotion removes", "err", err)
		}
	}
	return f.whileTruncating(end < p.view.highWatermark(),
		func() error { return f.removeFromLocked(end, now) })
}

// Settled reports whether the replica leads at epoch, and enough followers have confirmed in that
// epoch that their logs equal its own. No replica that may be elected then has a longer one.
func (m Mirror) Settled(epoch int32) bool {
	v := &m.p.view
	v.Lock()
	defer v.Unlock()
	o := &v.offsets
	return v.leading && o.LeaderEpoch == epoch && o.HW == o.End &&
		v.replicas.replicated(m.p.cfg.Load().MinInsyncReplicas) >= o.End
}

// Recopy is like Restart, for the leader of a mirrored epoch whose source has removed tombstones or
// markers below horizon. The followers then discard their logs too.
func (f *Follower) Recopy(start, horizon int64, now time.Time) error {
	return f.whileTruncating(true, func() error {
		defer f.p.horizon.EndRemoval()
		if err := f.p.horizon.BeginRemoval(horizon); err != nil {
			return err
		}
		if err := f.restartLocked(start, now); err != nil {
			return err
		}
		// The old log may have had a higher horizon, from a source that was put back since.
		return f.p.horizon.Extend(start, horizon)
	})
}

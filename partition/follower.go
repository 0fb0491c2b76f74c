package partition

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/protocol"
)

// A Follower applies one leader's responses to a replica. It is owned by one goroutine.
//
// A response answers a fetch at the last Position. It is rejected with FENCED_LEADER_EPOCH if the
// replica no longer follows at that epoch or its log has changed since.
type Follower struct {
	p     *Partition
	epoch int32
	end   int64 // the log end offset at the last Position
	// leaderHW is the high watermark of the last response, or unknownOffset before the first.
	leaderHW int64
	leads    bool // in a mirrored epoch; see mirror.go
	delayed  bool
}

// followerState is the part of a replica that outlives a Follower. It is guarded by Partition.mu.
type followerState struct {
	highWatermark int64 // learned from a leader; at most the log end offset
	// loadedEnd bounds the records of an earlier process. The stored high watermark may be seconds
	// old, so any of them may be committed. A clean stop in between does not settle that.
	loadedEnd int64
	// staleCheckpoints is set while a checkpoint file may be above its lowered value in memory.
	staleCheckpoints bool
	source           copySource // see removals.go
	// matched is the last leader epoch, plus 1, at which the log was a prefix of the leader's.
	matched int32
	// leaderStart is the log start offset of the last response. watchedFrom is that of the first
	// one since which the responses were prompt.
	leaderStart, watchedFrom int64
}

// NewFollower returns a Follower for the leader epoch that was passed to Partition.Follow.
func NewFollower(p *Partition, epoch int32) *Follower {
	return &Follower{p: p, epoch: epoch, end: unknownOffset, leaderHW: unknownOffset}
}

// SetDelayed says whether the next responses may be seconds old, as after a pause of the process.
func (f *Follower) SetDelayed(delayed bool) { f.delayed = delayed }

// Position is what a follower reports to its leader.
type Position struct {
	Start, End int64
	LastEpoch  int32 // of the last batch; -1 if there is none

	LastBatch protocol.Fingerprint // zero unless the leader must compare it
}

// Fetched is the leader's response for a partition whose log does not diverge.
type Fetched struct {
	Records  []byte // may end in a partial batch
	HW       int64
	LogStart int64
	Removals protocol.Removals
}

// checkEpochLocked returns an error unless the replica follows at f's epoch.
func (f *Follower) checkEpochLocked() error {
	v := &f.p.view
	v.Lock()
	defer v.Unlock()
	if v.err == nil && (v.leading != f.leads || v.offsets.LeaderEpoch != f.epoch) {
		return fmt.Errorf("no longer following at epoch %d: %w", f.epoch, kerr.FencedLeaderEpoch)
	}
	return v.err
}

// checkLocked returns an error unless a response to a fetch at the last Position still applies.
func (f *Follower) checkLocked() error {
	if err := f.checkEpochLocked(); err != nil {
		return err
	}
	if end := f.p.log.End(); end != f.end {
		return fmt.Errorf("fetched at %d, the log ends at %d: %w",
			f.end, end, kerr.FencedLeaderEpoch)
	}
	return nil
}

// Position returns the position of the next fetch. The leader counts the records before it as
// replicated, so with flush.messages=1 Position blocks until they are durable.
func (f *Follower) Position() (Position, error) {
	p := f.p
	p.mu.Lock()
	err := f.checkEpochLocked()
	at := Position{LastEpoch: -1}
	start := int64(0)
	if err == nil {
		start = p.log.Start()
		at.Start = p.declinedStartLocked()
		at.End = p.log.End()
		at.LastEpoch = p.epochs.get().at(at.End - 1)
		f.end = at.End
		at.LastBatch = f.unmatchedBatchLocked()
	}
	p.mu.Unlock()
	if err == nil && p.openedEmpty.Load() {
		if err := f.restartIfBare(Position{Start: start, End: at.End}); err != nil {
			return at, err
		}
		return f.Position()
	}
	if err == nil && committable(p.log, p.cfg.Load()) < at.End {
		err = f.sync()
	}
	if err == nil {
		err = f.syncHistory()
	}
	return at, err
}

// sync makes the log durable up to the follower's position.
func (f *Follower) sync() error {
	// On a full disk, Sync fails although the records are durable.
	err := f.p.Sync()
	if f.p.log.Durable() < f.end {
		return errors.Join(err, kerr.KafkaStorageError)
	}
	return nil
}

// A fetchedRun is a sequence of verified batches.
type fetchedRun struct {
	batches []byte
	// gapEnd is the offset after the last gap, or 0. A gap means that the log was compacted.
	gapEnd int64
}

// verify returns the batches of records that may be appended. It stops at a partial batch, and at
// one of a later epoch, which a deposed leader may send while it overwrites its log. If the first
// batch is unusable, the error says why.
func (f *Follower) verify(records []byte) (run fetchedRun, err error) {
	n := 0
	next := f.end
	for n < len(records) && err == nil {
		var size int
		size, err = protocol.BatchSize(records[n:])
		if err != nil {
			break
		}
		if size > len(records)-n {
			err = protocol.ErrShort
			break
		}
		b := protocol.Batch(records[n : n+size])
		h := b.Header()
		err = b.CheckCRC()
		switch {
		case err != nil:
		case h.LeaderEpoch > f.epoch:
			err = fmt.Errorf("batch of epoch %d at epoch %d", h.LeaderEpoch, f.epoch)
		case h.BaseOffset < 0, h.LastOffset() < max(next, h.BaseOffset), h.LastOffset()+1 < 0,
			h.BaseOffset < next && n > 0:
			err = fmt.Errorf("batch has the offsets %d to %d", h.BaseOffset, h.LastOffset())
		case h.Control():
			_, _, err = controlmarkers.Decode(b)
		}
		if err == nil {
			if h.BaseOffset > next {
				run.gapEnd = h.BaseOffset
			}
			n += size
			next = h.LastOffset() + 1
		}
	}
	run.batches = records[:n]
	if n == 0 && err != nil {
		return run, fmt.Errorf("fetched at %d: %w: %w", next, kerr.CorruptMessage, err)
	}
	return run, nil
}

// Append appends the fetched batches unchanged, adopts the leader's high watermark and log start
// offset, and returns the log end offset. After an error, some batches may have been appended. A
// full disk fails only this call. If the batches cannot continue the log, Append restarts it at the
// leader's log start offset instead.
func (f *Follower) Append(r Fetched, now time.Time) (end int64, err error) {
	p := f.p
	defer p.failOnPanic(&err)
	defer func() { // without the lock
		f.leaderHW = r.HW
		if err == nil {
			err = f.syncHistory() // here it delays only the replicas that catch up
		} else if isNoSpace(err) && !f.leads {
			p.Mirror().RemoveInterim() // The leader is sending the log that needs the room.
		}
	}()
	if err := f.DropUnmatched(r.LogStart, now); err != nil {
		return f.end, err
	}
	run, err := f.verify(r.Records)
	if f.leads {
		r.Removals.Horizon = max(r.Removals.Horizon, p.mirroredHorizon())
	} else if r.Removals.Version == 0 {
		r.Removals.Horizon = run.gapEnd // the best estimate for a leader of an earlier release
	}
	if err == nil && len(run.batches) > 0 {
		p.env.flusher.admit()
		var missed bool
		missed, err = f.missedRemovals(r.Removals, r.HW)
		if missed {
			p.logger().Info("copying the log again because the leader has compacted past its end",
				"end", f.end, "horizon", r.Removals.Horizon)
			from := f.recopyFrom(r.LogStart)
			if p.cfg.Load().Tiered && p.log.Start() == f.end {
				// This is the tail, with an open transaction whose marker may be gone. Below it,
				// the leader would only send the same producers again.
				from = f.end
			}
			err = f.Restart(from, now)
			return f.end, err
		}
		// An empty log may start within the leader's batch.
		base := protocol.Batch(run.batches).Header().BaseOffset
		if err == nil && base < f.end && p.log.Start() == f.end {
			err = f.Restart(base, now)
		}
	}
	if err != nil {
		return f.end, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := f.checkLocked(); err != nil {
		return f.end, err
	}
	if state := &p.mu.following; state.matched != f.epoch+1 || f.delayed {
		state.matched = f.epoch + 1
		state.watchedFrom = r.LogStart
	}
	p.mu.following.leaderStart = r.LogStart
	if len(run.batches) > 0 {
		err = f.writeLocked(run, r.Removals.Horizon, p.env.clock.At(now))
	}
	before := f.end
	f.end = p.log.End()
	p.mu.following.highWatermark = max(p.mu.following.highWatermark, min(r.HW, f.end))
	p.publishLocked()
	p.syncs.afterChange()
	if p.syncs.flushTargetLocked(before, f.end) > 0 {
		p.syncs.request()
	}
	if err == nil {
		err = f.adoptStartLocked()
	}
	return f.end, err
}

// writeLocked writes a run to the log and applies it to the derived state.
func (f *Follower) writeLocked(run fetchedRun, horizon int64, now time.Time) error {
	p := f.p
	if base := protocol.Batch(run.batches).Header().BaseOffset; base < f.end {
		return fmt.Errorf("fetched at %d, the batch starts at %d: %w",
			f.end, base, kerr.CorruptMessage)
	}
	if err := p.loadProducersLocked(); err != nil {
		return err
	}
	if err := p.syncNewFilesLocked(); err != nil {
		return err
	}
	if err := p.horizon.Extend(f.end, horizon); err != nil {
		return p.storageErrorLocked(err)
	}
	if run.gapEnd > 0 {
		if err := p.cleaning.markCompacted(p.log.Start(), p.env.dir.checkpointCleaned); err != nil {
			return p.storageErrorLocked(err)
		}
	}
	if err := p.rollEarlyLocked(now); err != nil {
		return p.storageErrorLocked(err)
	}
	p.epochs.truncate(f.end) // epochs in which this replica led without appending
	for rest := run.batches; len(rest) > 0; {
		at, n, err := p.log.AppendRun(rest, now)
		if err := p.afterAppendLocked(at, n, err); err != nil {
			return err
		}
		if err := f.applyLocked(rest[:n], at.Segment, now); err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// applyLocked applies the batches that were written to one segment.
func (f *Follower) applyLocked(batches []byte, segment int64, now time.Time) error {
	op := appendOp{req: AppendRequest{Now: now}}
	for ; len(batches) > 0; batches = batches[op.header.Size:] {
		op.header = protocol.Batch(batches).Header()
		op.isMarker = false
		f.p.epochs.begin(op.header.LeaderEpoch, op.header.BaseOffset)
		if op.header.Control() {
			op.marker, op.isMarker, _ = controlmarkers.Decode(batches[:op.header.Size])
			if op.header.NumRecords == 0 && op.header.ProducerID >= 0 {
				f.p.producers.table.ApplyEmptiedMarker(&op.header, now.UnixMilli())
			}
			if !op.isMarker {
				continue
			}
		}
		if err := f.p.producers.apply(&op, segment); err != nil {
			return f.p.fail(err)
		}
	}
	return nil
}

package partition

import (
	"slices"
	"time"

	"oncelog/protocol"
)

// Compaction removes tombstones and markers by the clock, so a follower that was away can miss
// them. It would then keep a deleted key or an open transaction forever. These rules prevent that:
//
//   - Each replica records its removal horizon (package horizon) before a removal. A follower
//     inherits the leader's before it copies records below it.
//   - A follower that ends below the leader's horizon discards its log and copies it again. It
//     lacks committed records, so it is neither in sync nor eligible to lead.
//   - The exception is a copy that started empty, in this leader epoch, with no removal since. The
//     leader removes a tombstone or marker only after the records that it applies to, so such a
//     copy contains neither. An equal horizon is not enough, because removals are not in order.
//   - A leader postpones removals while a follower catches up, so that the copy can finish.

const (
	// catchUpTimeout is how long a follower that makes no progress postpones removals.
	catchUpTimeout = 30 * time.Second
	// maxRemovalDelay limits the delay for a follower that makes progress but never catches up.
	maxRemovalDelay = 24 * time.Hour
)

// A copySource identifies the state of the leader's log from which an empty replica started.
type copySource struct {
	valid   bool
	epoch   int32
	version int64
}

// removalsSince returns the removal state to send with a read that began at version.
func (p *Partition) removalsSince(version int64) protocol.Removals {
	r := p.horizon.Since(version)
	if _, compacted := p.cleaning.checkpoint(); !compacted && r.Horizon == 0 {
		return protocol.Removals{}
	}
	return r
}

// saveHorizon calls a method that writes the removal horizon.
func (c *compaction) saveHorizon(write func(int64) error, offset int64) error {
	return c.save(func() error { return write(offset) })
}

// save writes a file. syncMu keeps it from writing into the directory of a successor of the
// partition.
func (c *compaction) save(write func() error) error {
	c.p.syncMu.Lock()
	defer c.p.syncMu.Unlock()
	if c.p.Err() != nil {
		return errStopped
	}
	return write()
}

// catchingUpBelow reports whether a follower is catching up and has not reached offset.
func (v *view) catchingUpBelow(offset int64, now time.Time) bool {
	v.Lock()
	defer v.Unlock()
	return slices.ContainsFunc(v.replicas.followers, func(f remoteReplica) bool {
		return f.end < offset && now.Sub(f.catchingUp) < catchUpTimeout
	})
}

// missedRemovals reports whether the replica may hold records whose tombstone or marker the leader
// has removed.
func (f *Follower) missedRemovals(r protocol.Removals, leaderHW int64) (bool, error) {
	p := f.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := f.checkLocked(); err != nil || f.leads {
		return false, err
	}
	if err := p.loadProducersLocked(); err != nil {
		return false, err
	}
	source := copySource{r.Version != protocol.RemovalInProgress, f.epoch, r.Version}
	if open, _ := p.producers.table.Open(); open == 0 && p.log.Start() == f.end {
		p.mu.following.source = source
		return false, nil
	}
	horizon := r.Horizon
	// A promotion may end a log below its horizon. A replica that has all of that log must keep it,
	// because it is in sync. It adopts the leader's horizon with the next append.
	if p.mirror.at(f.epoch) || f.end < leaderHW {
		horizon = max(horizon, p.mirroredHorizon())
	}
	return f.end < horizon && (!source.valid || source != p.mu.following.source), nil
}

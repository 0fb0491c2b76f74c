package partition

import (
	"time"

	"oncelog/log"
)

// The metadata says only that a segment was once copied. So its objects are read back before the
// last local copy goes, in each of these ways:
//
//   - Retention and the disk budget wait for a check.
//   - A follower adopts its leader's start only if that leader has had the records, and has just
//     removed them. It leaves any others to its own retention.
//   - A restart of the log and the deletion of a replica cannot wait, and hold the segments until
//     their check; see held.go.
//   - A leader lets a follower skip only the records whose objects it has just found.

// A TierGuard is a TierReader that checks the objects of a replica's tiered records. Its methods
// may run under the replica's lock, and must not block.
type TierGuard interface {
	// Confirmed returns the offset, at most end, below which a check of a few seconds ago has found
	// the records. It begins to check the rest, and then calls [Tier.Release]. Unless whole is
	// true, only the indexes are read.
	Confirmed(p *Partition, end int64, whole bool) int64
	// Skippable is like Confirmed for the records that a follower need not copy. pending means that
	// a better answer will come soon.
	Skippable(p *Partition, end int64) (_ int64, pending bool)
	// NoteOutlasting says that [Tier.OutlastsLeader] is true. The guard calls Release when the
	// start of the tier passes that of the log.
	NoteOutlasting(p *Partition)
	// NoteHeld says that [LogDir.Held] has a new result.
	NoteHeld()
}

// countConfirmedLocked returns the number of leading segments whose records the bucket still has,
// or that are deleted in both tiers.
func (p *Partition) countConfirmedLocked(segments []log.Segment, t TierRange) int {
	g, ok := p.env.tier.(TierGuard)
	n := len(segments)
	deleted := max(t.Start, p.log.Start())
	if !ok || n == 0 || min(segments[n-1].Next, t.End) <= deleted {
		return n
	}
	tiered := min(segments[n-1].Next, t.End)
	end := g.Confirmed(p, tiered, !p.leaderHadAllLocked())
	if end >= tiered {
		return n
	}
	return countBefore(segments, max(end, deleted))
}

// leaderHadAllLocked reports whether the replica follows a leader that has had all of its records
// while the replica was watching. That leader reads their objects before it removes them.
func (p *Partition) leaderHadAllLocked() bool {
	p.view.Lock()
	defer p.view.Unlock()
	f := &p.mu.following
	return !p.view.leading && f.matched == p.view.offsets.LeaderEpoch+1 &&
		p.log.Start() >= f.watchedFrom
}

// adoptStartLocked trims the log to the start of the leader's.
func (f *Follower) adoptStartLocked() error {
	p := f.p
	offset := min(p.mu.following.leaderStart, p.mu.following.highWatermark)
	if offset <= p.log.Start() {
		return nil
	}
	if t := p.tierRange(); !f.leads && !t.empty() && !p.leaderHadAllLocked() {
		if g, ok := p.env.tier.(TierGuard); ok && t.Start < offset {
			g.NoteOutlasting(p)
		}
		offset = min(offset, t.Start)
	}
	return p.trimLocked(offset)
}

// declinedStartLocked returns the leader's start if a follower keeps older tiered records, and else
// its own. The follower reports it, and adopts it when the tier is given up.
func (p *Partition) declinedStartLocked() int64 {
	p.view.Lock()
	defer p.view.Unlock()
	f := &p.mu.following
	if p.view.leading || f.matched != p.view.offsets.LeaderEpoch+1 {
		return p.log.Start()
	}
	return max(p.log.Start(), min(f.leaderStart, f.highWatermark))
}

// OutlastsLeader reports whether a follower keeps records that its leader's disk lacks.
func (t Tier) OutlastsLeader() bool {
	t.p.mu.Lock()
	defer t.p.mu.Unlock()
	return t.p.Err() == nil && t.p.declinedStartLocked() > t.p.log.Start()
}

// Release lets retention and the disk budget remove the segments that a check has confirmed.
func (t Tier) Release() {
	p := t.p
	_ = p.applyRetention(p.env.clock.At(time.Now())) // applyRetention logs its error.
	if a := p.env.flusher.alarm.Swap(nil); a != nil {
		a.ring()
	}
}

package partition

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/log"
)

// The metadata says only that a segment was once copied. So the bucket is asked before a replica
// gives up tiered records, in each of these ways:
//
//   - Retention and the disk budget remove a segment.
//   - A follower adopts its leader's start. It relies on the leader's check if the leader has had
//     the records, and otherwise leaves them to its own retention.
//   - A follower restarts at the tail. It keeps a copy of what is not confirmed.
//   - A leader lets a follower skip them, which may then replace that leader.

// A TierGuard is a TierReader that checks the objects of a replica's tiered records.
type TierGuard interface {
	// Confirmed returns the offset, at most end, below which a check of a few seconds ago has found
	// the records. If that is less than end, it begins another check and says why. It may run under
	// the replica's lock, and must not block.
	Confirmed(p *Partition, end int64, c TierCheck) (int64, TierDoubt)
}

// A TierCheck is the purpose of a check.
type TierCheck int

// A check for a removal ends with [Tier.Release].
const (
	CheckSkip     TierCheck = iota // for replication, which waits; it reads the indexes
	CheckSpare                     // for the removal of what the leader has too; likewise
	CheckLastCopy                  // for any other removal; it reads every byte
)

// A TierDoubt is the reason why records are not confirmed.
type TierDoubt int

// The reasons.
const (
	TierChecking   TierDoubt = iota // the answer will come soon
	TierUnanswered                  // the bucket fails, or hangs
	TierDamaged                     // an object is lost, and could not be uploaded again
)

var errTierChecking = fmt.Errorf("the tiered records are being checked in the bucket: %w",
	kerr.OffsetNotAvailable)

// confirmed is TierGuard.Confirmed for the part of the log below end that is in a tier.
func (p *Partition) confirmed(end int64, t TierRange, c TierCheck) (int64, TierDoubt) {
	g, ok := p.env.tier.(TierGuard)
	deleted := max(t.Start, p.log.Start())
	tiered := min(end, t.End)
	if !ok || tiered <= deleted {
		return end, TierChecking
	}
	found, doubt := g.Confirmed(p, tiered, c)
	if found >= tiered {
		return end, TierChecking
	}
	return max(found, deleted), doubt
}

// countConfirmedLocked returns the number of leading segments whose records the bucket still has,
// or that are deleted in both tiers.
func (p *Partition) countConfirmedLocked(segments []log.Segment, t TierRange) int {
	if len(segments) == 0 {
		return 0
	}
	check := CheckLastCopy
	if p.leaderHadAllLocked() {
		check = CheckSpare
	}
	end, _ := p.confirmed(segments[len(segments)-1].Next, t, check)
	return countBefore(segments, end)
}

// leaderHadAllLocked reports whether the replica follows a leader that has had all of its records
// during this epoch. That leader reads their objects before it removes them.
func (p *Partition) leaderHadAllLocked() bool {
	p.view.Lock()
	defer p.view.Unlock()
	f := &p.mu.following
	return !p.view.leading && f.matched == p.view.offsets.LeaderEpoch+1 &&
		p.log.Start() >= f.firstLeaderStart
}

// adoptStartLocked trims the log to the start of the leader's.
func (f *Follower) adoptStartLocked(leaderStart int64) error {
	p := f.p
	offset := min(leaderStart, p.mu.following.highWatermark)
	if offset <= p.log.Start() {
		return nil
	}
	if t := p.tierRange(); !f.leads && !t.empty() && !p.leaderHadAllLocked() {
		offset = min(offset, t.Start)
	}
	return p.trimLocked(offset)
}

// skipTier is like cut, for a restart after the tiered records.
func (f *Follower) skipTier(restart func() error) error {
	p := f.p
	end := p.Offsets().End
	found, doubt := p.confirmed(end, p.tierRange(), CheckSkip)
	switch {
	case found == end:
		return f.cut(true, restart)
	case doubt == TierChecking:
		return errTierChecking
	case doubt == TierDamaged:
		return f.cutKeeping(found, end, true, restart)
	}
	return f.cutKeeping(found, 0, true, restart) // this copy expires
}

// Release lets retention and the disk budget remove the segments that a check has confirmed.
func (t Tier) Release() {
	p := t.p
	_ = p.applyRetention(p.env.clock.At(time.Now())) // it logs its error
	if a := p.env.flusher.alarm.Swap(nil); a != nil {
		a.ring()
	}
}

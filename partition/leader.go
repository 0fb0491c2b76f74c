package partition

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Leader is the leader's side of a partition's replication: it tracks the followers and proposes
// changes to the ISR. It is safe for concurrent use, and inert while the replica does not lead.
type Leader struct{ p *Partition }

// Leader returns the leader's side of p.
func (p *Partition) Leader() Leader { return Leader{p} }

// Offsets returns the partition's offsets, and an error unless this node leads at the given epoch
// (-1 for any).
func (l Leader) Offsets(epoch int32) (Offsets, error) { return l.p.view.checkLeader(epoch) }

// Assignment is the controller's state of a partition that this node leads.
type Assignment struct {
	LeaderEpoch    int32
	PartitionEpoch int32 // negative to replace the ISR unconditionally
	Replicas, ISR  []int32
	Adding         int // number of replicas that a reassignment adds
}

// Progress is a follower's position as of one fetch.
type Progress struct {
	Replica     int32
	BrokerEpoch int64 // -1 if unknown
	LeaderEpoch int32 // at which Read accepted Offset without finding a divergence
	Offset      int64 // the follower has all records below it
	LogStart    int64
	Subscriber  Subscriber // if not nil, it replaces the follower's previous one
	Now         time.Time
	Streams     bool // the follower reports through a replication stream
}

// A Subscriber is notified when a partition has changes for a follower.
type Subscriber interface {
	// Changed must not block or call the partition. urgent means new records or a change of
	// leadership, as opposed to a lazy append, the high watermark, the log start offset or the ISR.
	Changed(urgent bool)
}

// Standing is a follower's replication status after a fetch.
type Standing int8

const (
	// Behind means that the follower lacks records, or that its place in the ISR is undecided.
	Behind Standing = iota
	// Settled means that it is in the ISR and has every record. It need not report again until its
	// Subscriber is notified.
	Settled
	// Candidate means that it is outside the ISR and close enough for Admit.
	Candidate
)

// A Proposal is a change of the ISR for the controller to decide. It is immutable. A partition has
// at most one at a time, until Adopt or a newer Assignment.
type Proposal struct {
	LeaderEpoch    int32
	PartitionEpoch int32
	ISR            []Member // sorted by ID
}

// A Member is a replica in a Proposal.
type Member struct {
	ID          int32
	BrokerEpoch int64 // of the fetch that showed its progress (KIP-903); -1 for none
}

// Assign makes this node the leader. An older leader epoch is rejected. Within a leader epoch, an
// assignment is ignored unless its partition epoch is newer, because Adopt may be ahead of it.
func (l Leader) Assign(a Assignment, now time.Time) (err error) {
	p := l.p
	v := &l.p.view
	defer p.failOnPanic(&err)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.Err(); err != nil {
		return err
	}
	if a.LeaderEpoch < v.offsets.LeaderEpoch {
		return fmt.Errorf("epoch %d, have %d: %w",
			a.LeaderEpoch, v.offsets.LeaderEpoch, kerr.FencedLeaderEpoch)
	}
	end := p.log.End()
	if !p.mirror.at(a.LeaderEpoch) {
		// The horizon changes only in an unclean election.
		if err := p.horizon.Extend(end, 0); err != nil {
			return p.storageErrorLocked(err)
		}
		p.epochs.begin(a.LeaderEpoch, end)
	}
	v.lead(&a, p.env.nodeID, end, now)
	p.publishLocked()
	p.syncs.requestForBacklog()
	return nil
}

// update calls change under the view's lock, and then advances the high watermark if it can.
func (l Leader) update(change func(*view, *replicaSet)) {
	p := l.p
	v := &l.p.view
	v.Lock()
	if v.leading {
		change(v, &v.replicas)
	}
	// Only the slowest follower's fetch has to contend with appends.
	advance := v.leading &&
		min(v.replicas.replicated(p.cfg.Load().MinInsyncReplicas), v.offsets.End) > v.offsets.HW
	v.Unlock()
	if advance {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.Err() == nil {
			p.publishLocked()
		}
	}
}

// Fetched records a follower's progress and advances the high watermark. It fails if the leader
// epoch has ended, or if the follower is not assigned or has fetched with a newer broker epoch.
func (l Leader) Fetched(r Progress) (standing Standing, err error) {
	err = kerr.NotLeaderForPartition
	l.update(func(v *view, s *replicaSet) {
		f := s.follower(r.Replica)
		o := &v.offsets
		if f == nil || r.LeaderEpoch != o.LeaderEpoch ||
			r.BrokerEpoch >= 0 && r.BrokerEpoch < f.brokerEpoch {
			return
		}
		err = nil
		if r.Subscriber != nil && r.Subscriber != f.subscriber {
			if f.subscriber != nil {
				f.subscriber.Changed(false) // its next fetch, if any, subscribes again
			}
			f.subscriber = r.Subscriber
			f.subscriber.Changed(false) // The follower may not know the high watermark.
		}
		if r.LogStart != f.start {
			v.wakeLogEndLocked() // the low watermark may have moved
		}
		if r.Offset != f.end && r.Offset < o.HW {
			f.catchingUp = r.Now
		}
		if r.Offset == f.end && f.end < f.leaderEnd && f.checked != f.end+1 {
			f.checked = f.end + 1 // the follower may have rejected the batch
			l.p.checkBatchLater(f.end)
		}
		keepsPace := f.record(&r, o.End)
		switch {
		case f.inISR && f.atEnd:
			standing = Settled
		case !f.inISR && s.proposal == nil && (keepsPace || v.mayJoinLocked(f)):
			standing = Candidate
		}
	})
	return standing, err
}

// mayJoinLocked reports whether f has every record that this or an earlier leader has committed.
func (v *view) mayJoinLocked(f *remoteReplica) bool {
	return f.end >= max(v.offsets.HW, v.epochStart)
}

// Admit proposes to add a Candidate to the ISR. Under constant load, a follower is always one fetch
// behind the high watermark. So Admit may instead hold the high watermark for the next fetch. If
// held is true, the caller must call Release after JoinTime.
func (l Leader) Admit(replica int32, now time.Time) (proposal *Proposal, held bool) {
	l.update(func(v *view, s *replicaSet) {
		switch f := s.follower(replica); {
		case f == nil || f.inISR || f.end < 0 || s.proposal != nil:
		case v.mayJoinLocked(f):
			f.joining = false
			f.caughtUp = now
			proposal = s.propose(v.offsets.LeaderEpoch,
				func(o *remoteReplica) bool { return o.inISR || o == f })
		case !f.joining:
			f.joining = true
			held = true
		}
	})
	return proposal, held
}

// Release stops holding the high watermark for a follower that has not joined.
func (l Leader) Release(replica int32) {
	l.update(func(_ *view, s *replicaSet) {
		if f := s.follower(replica); f != nil {
			f.joining = false
		}
	})
}

// Awaits reports whether the high watermark waits for a follower: it is in the ISR or joining it.
func (l Leader) Awaits(replica int32) bool {
	v := &l.p.view
	v.Lock()
	defer v.Unlock()
	f := v.replicas.follower(replica)
	return f != nil && f.awaited()
}

// Streams reports whether the replica has followers, and each has last reported through a stream.
// Then none runs a release from before streams.
func (l Leader) Streams() bool {
	v := &l.p.view
	v.Lock()
	defer v.Unlock()
	return len(v.replicas.followers) > 0 &&
		!slices.ContainsFunc(v.replicas.followers, func(f remoteReplica) bool { return !f.streams })
}

// Shrink proposes to remove the followers that have been behind for maxLag. It returns nil if there
// are none. It must be called periodically: the lag of a follower that stopped at the log end
// counts from the first call that finds it behind.
func (l Leader) Shrink(now time.Time, maxLag time.Duration) (proposal *Proposal) {
	l.update(func(v *view, s *replicaSet) {
		keep := func(f *remoteReplica) bool {
			return f.inISR && !f.lags(v.offsets.End, now, maxLag)
		}
		lagging := false
		for i := range s.followers {
			if f := &s.followers[i]; f.inISR && !keep(f) {
				lagging = true
			}
		}
		if lagging && s.proposal == nil {
			proposal = s.propose(v.offsets.LeaderEpoch, keep)
		}
	})
	return proposal
}

// Reaffirm proposes the committed ISR in place of the pending proposal old, which may be nil. It
// returns nil if old is not the pending one. A delayed copy of old may still be applied, so the
// replicas that it adds stay in the maximal ISR until the partition epoch rises.
func (l Leader) Reaffirm(old *Proposal) (proposal *Proposal) {
	l.update(func(v *view, s *replicaSet) {
		if s.proposal == old {
			proposal = s.propose(v.offsets.LeaderEpoch, (*remoteReplica).committed)
		}
	})
	return proposal
}

// Unsettled reports whether the replica has moved while a proposal was pending. The high watermark
// then waits for all replicas until the partition epoch rises, which Reaffirm triggers.
func (l Leader) Unsettled() (unsettled bool) {
	l.update(func(_ *view, s *replicaSet) { unsettled = s.unsettled() })
	return unsettled
}

// Pending reports whether a proposal still awaits its outcome.
func (l Leader) Pending(proposal *Proposal) (pending bool) {
	l.update(func(_ *view, s *replicaSet) { pending = s.proposal == proposal })
	return pending
}

// Adopt commits the ISR with which the controller accepted a proposal, unless that is superseded.
// An ISR that completes a reassignment may raise the minimum, so it waits for its Assignment.
func (l Leader) Adopt(proposal *Proposal, partitionEpoch int32, isr []int32) {
	l.update(func(_ *view, s *replicaSet) {
		if s.proposal == proposal && !s.completesMove(isr) {
			s.commit(partitionEpoch, isr)
		}
	})
}

// Replication is a snapshot of a leader's replica set.
type Replication struct {
	Replicas, ISR, MinISR int // counts; Replicas omits those being added, and caps MinISR
	Followers             []FollowerOffsets
}

// FollowerOffsets is the range of a follower's log as of its last fetch, or -1 before the first.
type FollowerOffsets struct {
	ID         int32
	InISR      bool
	Start, End int64
}

// Replication returns the state of the replicas, with the followers appended to buf. It fails
// unless the replica leads.
func (l Leader) Replication(buf []FollowerOffsets) (Replication, error) {
	v := &l.p.view
	v.Lock()
	defer v.Unlock()
	if err := v.notLeadingLocked(); err != nil {
		return Replication{}, err
	}
	s := &v.replicas
	buf = slices.Grow(buf, len(s.followers))
	for i := range s.followers {
		f := &s.followers[i]
		buf = append(buf, FollowerOffsets{f.id, f.inISR, f.start, f.end})
	}
	return Replication{s.assigned, s.isr, s.minISR(l.p.cfg.Load().MinInsyncReplicas), buf}, nil
}

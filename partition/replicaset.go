package partition

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// JoinTime is how long the high watermark may wait for a follower that is about to join the ISR.
const JoinTime = time.Second

// A replicaSet is a leader's state of the replicas during one leader epoch. The view's lock guards
// it.
//
// Invariant: the high watermark waits for every replica that the controller may have in the ISR.
// That is the maximal ISR: the committed one, and all that were proposed at this partition epoch.
type replicaSet struct {
	self           int32
	partitionEpoch int32
	assigned       int // number of replicas, without those that a reassignment adds
	adding         int
	isr            int // number of replicas in the committed ISR
	selfInISR      bool
	followers      []remoteReplica
	proposal       *Proposal // the change that awaits its outcome, or nil
	// settledAt is the first partition epoch that no proposal of this node was based on. A replica
	// that moves to another log directory keeps only this.
	settledAt int32
}

// remoteReplica is the leader's state of one follower.
type remoteReplica struct {
	id       int32
	inISR    bool
	proposed bool // not in the committed ISR, but the controller may have added it
	joining  bool // holds the high watermark back, so that it can reach it

	// As of the last fetch; -1 before the first.
	start, end, brokerEpoch int64

	// leaderEnd is the leader's log end offset at the time fetched. The pair is renewed once the
	// follower has reached it, which takes many acknowledgements in a stream.
	fetched   time.Time
	leaderEnd int64
	// atEnd means that the follower was last seen at the log end. It does not report an idle
	// partition, so it counts as caught up until it is seen behind.
	atEnd    bool
	caughtUp time.Time // when it last had every record
	// catchingUp is when it last made progress below the high watermark.
	catchingUp time.Time
	checked    int64 // the last offset that it fetched twice, plus 1

	subscriber Subscriber
	streams    bool // see Progress
}

// reset starts a leader epoch. Earlier progress is void, because the followers may have followed
// another leader in between.
func (s *replicaSet) reset(self int32) {
	s.notify(true)
	*s = replicaSet{self: self, settledAt: s.settledAt}
}

// assign sets the replicas. Followers that remain keep their state.
func (s *replicaSet) assign(a *Assignment, now time.Time) {
	var followers []remoteReplica
	for _, id := range a.Replicas {
		if f := s.follower(id); f != nil {
			followers = append(followers, *f)
		} else if id != s.self {
			followers = append(followers, remoteReplica{
				id: id, start: -1, end: -1, brokerEpoch: -1, leaderEnd: math.MaxInt64,
				caughtUp: now,
			})
		}
	}
	s.notify(true)
	s.assigned = len(a.Replicas) - a.Adding
	s.adding = a.Adding
	s.followers = followers
}

// completesMove reports whether isr ends a reassignment that only adds replicas. Any other one ends
// with a new leader epoch.
func (s *replicaSet) completesMove(isr []int32) bool {
	return s.adding > 0 && len(isr) == s.assigned+s.adding
}

// commit adopts the controller's ISR. No proposal for an earlier partition epoch can succeed.
func (s *replicaSet) commit(partitionEpoch int32, isr []int32) {
	s.partitionEpoch = partitionEpoch
	s.proposal = nil
	s.isr = len(isr)
	s.selfInISR = slices.Contains(isr, s.self)
	for i := range s.followers {
		f := &s.followers[i]
		f.inISR = slices.Contains(isr, f.id)
		f.joining = false
		f.proposed = !f.inISR && s.unsettled()
	}
	s.notify(false)
}

// unsettled reports whether the controller may have accepted a proposal that s does not know.
func (s *replicaSet) unsettled() bool {
	return s.proposal == nil && s.partitionEpoch >= 0 && s.partitionEpoch < s.settledAt
}

func (s *replicaSet) follower(id int32) *remoteReplica {
	for i := range s.followers {
		if s.followers[i].id == id {
			return &s.followers[i]
		}
	}
	return nil
}

// minISR returns the effective min.insync.replicas.
func (s *replicaSet) minISR(configured int32) int { return min(int(configured), s.assigned) }

// replicated returns the offset that the followers allow the high watermark to reach. It is -1
// below the minimum ISR, so that eligible leader replicas have every committed record (KIP-966).
func (s *replicaSet) replicated(minInsyncReplicas int32) int64 {
	if !s.selfInISR || s.isr < s.minISR(minInsyncReplicas) {
		return -1
	}
	end := int64(math.MaxInt64)
	for i := range s.followers {
		if f := &s.followers[i]; f.awaited() {
			end = min(end, f.end)
		}
	}
	return end
}

func (s *replicaSet) notify(urgent bool) {
	for i := range s.followers {
		if sub := s.followers[i].subscriber; sub != nil {
			sub.Changed(urgent)
		}
	}
}

// propose starts a change of the ISR to the leader and the followers that keep selects.
func (s *replicaSet) propose(leaderEpoch int32, keep func(*remoteReplica) bool) *Proposal {
	s.settledAt = max(s.settledAt, s.partitionEpoch+1)
	s.proposal = &Proposal{
		LeaderEpoch: leaderEpoch, PartitionEpoch: s.partitionEpoch, ISR: []Member{{s.self, -1}},
	}
	for i := range s.followers {
		if f := &s.followers[i]; keep(f) {
			s.proposal.ISR = append(s.proposal.ISR, Member{f.id, f.brokerEpoch})
			f.proposed = !f.inISR
		}
	}
	slices.SortFunc(s.proposal.ISR, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return s.proposal
}

func (f *remoteReplica) committed() bool { return f.inISR }

// awaited reports whether the high watermark waits for the follower.
func (f *remoteReplica) awaited() bool { return f.inISR || f.proposed || f.joining }

// record notes a fetch. It reports whether the follower keeps pace: it has all that the leader had
// at an earlier fetch, a moment ago.
func (f *remoteReplica) record(r *Progress, leaderEnd int64) (keepsPace bool) {
	hasPrevious := r.Offset >= f.leaderEnd
	keepsPace = hasPrevious && r.Now.Sub(f.fetched) < JoinTime
	switch {
	case r.Offset >= leaderEnd || f.atEnd:
		f.caughtUp = r.Now
	case hasPrevious && f.fetched.After(f.caughtUp):
		f.caughtUp = f.fetched
	}
	f.start = r.LogStart
	f.end = r.Offset
	f.brokerEpoch = r.BrokerEpoch
	f.streams = r.Streams
	f.atEnd = r.Offset >= leaderEnd
	if hasPrevious || f.leaderEnd > leaderEnd {
		f.fetched = r.Now
		f.leaderEnd = leaderEnd
	}
	return keepsPace
}

// lags reports whether the follower has been behind the log end for maxLag.
func (f *remoteReplica) lags(leaderEnd int64, now time.Time, maxLag time.Duration) bool {
	if f.end >= leaderEnd {
		return false
	}
	if f.atEnd {
		f.atEnd = false
		f.caughtUp = now
	}
	return now.Sub(f.caughtUp) >= maxLag
}

package txncoordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
)

// A hold delays the decisions to commit, so that a backup can read the ends of all logs while no
// commit marker is on its way. It is soft state, and proves nothing by itself: the backup checks
// that the number of commits has not changed.
type hold struct {
	commits int64  // the number of commits that this machine has decided
	end     *timer // nil unless commits are held
	parked  []coordinator.Step
}

// A Tally counts the transactions of a machine.
type Tally struct {
	Commits int64 // decided since it was loaded
	Open    int
}

// SubmitHoldCommits queues [Machine.HoldCommits] on s.
func SubmitHoldCommits(s *Shard, limit time.Duration) coordinator.Call[Tally] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.HoldCommits(now, to, limit)
	}
	return coordinator.Submit[Tally](s, op)
}

// SubmitAwaitCommits queues [Machine.AwaitCommits] on s.
func SubmitAwaitCommits(s *Shard, limit time.Duration) coordinator.Call[Tally] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.AwaitCommits(now, to, limit)
	}
	return coordinator.Submit[Tally](s, op)
}

// SubmitReleaseCommits queues [Machine.ReleaseCommits] on s.
func SubmitReleaseCommits(s *Shard) coordinator.Call[Tally] {
	return coordinator.Submit[Tally](s, (*Machine).ReleaseCommits)
}

// HoldCommits delays new commits for at most limit, and replies like AwaitCommits.
func (m *Machine) HoldCommits(
	now time.Time, to coordinator.Token, limit time.Duration,
) coordinator.Output {
	if m.hold.end == nil { // a repeated call does not extend the hold
		m.hold.end = m.timers.Add(now.Add(limit), m.endHold)
	}
	return m.AwaitCommits(now, to, limit)
}

// AwaitCommits replies with the current Tally once the commits that are decided by now have all
// their markers, or fails after limit.
func (m *Machine) AwaitCommits(
	now time.Time, to coordinator.Token, limit time.Duration,
) coordinator.Output {
	drained := coordinator.Output{Immediate: to.Reply(m.tally()).Replies}
	pending := 1
	marked := func(time.Time) coordinator.Output {
		pending--
		if pending > 0 {
			return coordinator.Output{}
		}
		return drained
	}
	late := coordinator.Reply{To: to, Err: kerr.RequestTimedOut}
	left := m.counts[PrepareCommit]
	for _, t := range m.txns {
		if left == 0 {
			break
		}
		if t.state != PrepareCommit {
			continue
		}
		left--
		if len(t.unmarked) > 0 {
			pending++
			m.park(t, &waiter{retry: marked}, late, now, limit)
		}
	}
	return marked(now)
}

// ReleaseCommits ends a hold, and replies with the Tally from before the delayed commits.
func (m *Machine) ReleaseCommits(now time.Time, to coordinator.Token) coordinator.Output {
	out := m.endHold(now)
	out.Immediate = to.Reply(m.tally()).Replies
	return out
}

func (m *Machine) tally() Tally { return Tally{m.hold.commits, m.counts[Ongoing]} }

func (m *Machine) endHold(time.Time) coordinator.Output {
	m.timers.Stop(m.hold.end)
	out := coordinator.Output{Next: m.hold.parked}
	m.hold.end = nil
	m.hold.parked = nil
	return out
}

// holdCommit decides r again when the hold ends.
func (m *Machine) holdCommit(to coordinator.Token, r EndTxn) coordinator.Output {
	m.hold.parked = append(m.hold.parked, func(now time.Time) coordinator.Output {
		out := m.EndTxn(now, to, r)
		out.Failed = failCaller(to)
		return out
	})
	return coordinator.Output{}
}

package txncoordinator

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
)

// schedule sets t's timer for the timeout of its open transaction or for the expiry of its id. The
// deadline is rounded up to the cleanup interval, as in Kafka. A timer that fires early is
// harmless.
func (m *Machine) schedule(t *txn) { m.scheduleAfter(t, 0) }

// scheduleAfter is like schedule, but picks a deadline later than the clock reading after.
func (m *Machine) scheduleAfter(t *txn, after int64) {
	if !m.clock.Started() {
		return // still loading; Recover schedules every id
	}
	var due int64
	var interval time.Duration
	s := m.opts.Settings()
	switch t.state {
	case Ongoing:
		if t.timeoutMillis == noTimeout {
			return
		}
		due = t.started + int64(t.timeoutMillis) + 1
		interval = s.TimeoutInterval
	case Empty, CompleteCommit, CompleteAbort:
		due = t.updated + s.Expiration.Milliseconds()
		interval = s.ExpirationInterval
	default:
		return
	}
	every := max(interval.Milliseconds(), 1)
	at := m.clock.Time((max(due, after+1) + every - 1) / every * every)
	if t.cleanup.Running() {
		if !at.Before(t.cleanup.Deadline()) {
			return
		}
		m.timers.Stop(t.cleanup)
	}
	t.cleanup = m.timers.Add(at, func(now time.Time) coordinator.Output {
		return m.cleanUp(t, now)
	})
}

// cleanUp aborts t's transaction if it has timed out, or deletes t if it has expired.
func (m *Machine) cleanUp(t *txn, now time.Time) coordinator.Output {
	m.scheduleAfter(t, m.clock.Millis(now)) // also the retry if this attempt fails
	switch {
	case m.timedOut(t, now):
		out, err := m.fence(t, now)
		if err != nil {
			return coordinator.Output{} // no producer id is available; retry later
		}
		t.timedOutMillis = now.UnixMilli()
		return out
	case m.expired(t, now):
		var out coordinator.Output
		out.Batch.Records = []coordinator.KeyValue{{Key: encodeKey(t.id)}}
		return out
	}
	return coordinator.Output{}
}

func (m *Machine) timedOut(t *txn, now time.Time) bool {
	return t.state == Ongoing && t.timeoutMillis != noTimeout &&
		t.started+int64(t.timeoutMillis) < m.clock.Millis(now)
}

func (m *Machine) expired(t *txn, now time.Time) bool {
	return t.state != Ongoing && !t.completing() &&
		t.updated <= m.clock.Millis(now)-m.opts.Settings().Expiration.Milliseconds()
}

// SubmitTimeOut aborts the open transaction of an id as its timeout would. It fails with
// INVALID_TXN_STATE if there is none.
func SubmitTimeOut(s *Shard, id string) coordinator.Call[struct{}] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		t := m.txns[id]
		if t == nil || t.state != Ongoing {
			return to.Fail(kerr.InvalidTxnState)
		}
		out, err := m.fence(t, now)
		if err != nil {
			return to.Fail(err)
		}
		out.Replies = append(out.Replies, coordinator.Reply{To: to})
		return out
	}
	return coordinator.Submit[struct{}](s, op)
}

// SweepNow aborts the transactions that have timed out and deletes the ids that have expired,
// without waiting for the cleanup intervals.
func SweepNow(s *Shard) {
	s.Tell(func(m *Machine, now time.Time) (out coordinator.Output) {
		for _, t := range m.sorted() {
			if m.timedOut(t, now) || m.expired(t, now) {
				out.Next = append(out.Next,
					func(now time.Time) coordinator.Output { return m.cleanUp(t, now) })
			}
		}
		return out
	})
}

// AwaitCompletions blocks until the transactions that are completing now have all their markers.
// wait is the timeout for each.
func AwaitCompletions(ctx context.Context, s *Shard, wait time.Duration) error {
	list := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		marked := func(t *txn) bool { return len(t.unmarked) == 0 }
		return to.Reply(slices.DeleteFunc(m.sorted(), marked))
	}
	completing, err := coordinator.Submit[[]*txn](s, list).Await(ctx)
	for i := 0; i < len(completing) && err == nil; i++ {
		t := completing[i]
		await := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
			if len(t.unmarked) == 0 {
				return to.Reply(nil)
			}
			late := coordinator.Reply{To: to, Err: kerr.RequestTimedOut}
			m.park(t, &waiter{reply: coordinator.Reply{To: to}}, late, now, wait)
			return coordinator.Output{}
		}
		_, err = coordinator.Submit[struct{}](s, await).Await(ctx)
	}
	return err
}

package txncoordinator

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
)

// waiter is a caller that is parked until a transaction has its markers.
type waiter struct {
	reply   coordinator.Reply // sent then, unless retry is set
	retry   coordinator.Step  // the caller's operation, which then runs again
	timeout *timer
}

// retryLater runs retry once t is complete. If its markers take longer than timeout, the caller
// receives CONCURRENT_TRANSACTIONS instead.
func (m *Machine) retryLater(
	t *txn, to coordinator.Token, now time.Time, timeout time.Duration, retry coordinator.Step,
) coordinator.Output {
	if t.marked {
		return m.afterComplete(t, to, now, retry)
	}
	onTimeout := coordinator.Reply{To: to, Err: kerr.ConcurrentTransactions}
	if timeout <= 0 {
		return coordinator.Output{Replies: []coordinator.Reply{onTimeout}}
	}
	m.park(t, &waiter{retry: retry}, onTimeout, now, timeout)
	return coordinator.Output{}
}

// park adds w to the waiters of t. If t lacks markers after timeout, it removes w and sends
// onTimeout.
func (m *Machine) park(
	t *txn, w *waiter, onTimeout coordinator.Reply, now time.Time, timeout time.Duration,
) {
	w.timeout = m.timers.Add(now.Add(timeout), func(time.Time) coordinator.Output {
		t.waiters = slices.DeleteFunc(t.waiters, func(other *waiter) bool { return other == w })
		return coordinator.Output{Replies: []coordinator.Reply{onTimeout}}
	})
	t.waiters = append(t.waiters, w)
}

// wake resumes the waiters of t, which has just got its last marker.
func (m *Machine) wake(t *txn) coordinator.Output {
	var out coordinator.Output
	for _, w := range t.waiters {
		m.timers.Stop(w.timeout)
		switch {
		case w.retry != nil:
			out.Next = append(out.Next, w.retry)
		case t.behind: // the outcome is unknown, and the caller's retry finds it fenced
			out.Immediate = append(out.Immediate,
				coordinator.Reply{To: w.reply.To, Err: kerr.ConcurrentTransactions})
		default:
			out.Immediate = append(out.Immediate, w.reply)
		}
	}
	t.waiters = nil
	return out
}

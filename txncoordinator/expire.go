package txncoordinator

import (
	"time"

	"oncelog/coordinator"
)

// schedule sets the timer for what may be due next for t: the timeout of its open transaction, or its expiry. Both are
// looked for in fixed intervals, as in Kafka. A timer that is set too early is only looked at in vain.
func (m *Machine) schedule(t *txn) { m.scheduleAfter(t, 0) }

// scheduleAfter does so for the intervals after a reading of the clock.
func (m *Machine) scheduleAfter(t *txn, after int64) {
	if !m.clock.Started() {
		return // still loading; Recover does it
	}
	var due int64
	var interval time.Duration
	s := m.o.Settings()
	switch t.state {
	case Ongoing:
		if t.timeoutMillis == noTimeout {
			return
		}
		due, interval = t.started+int64(t.timeoutMillis)+1, s.TimeoutInterval
	case Empty, CompleteCommit, CompleteAbort:
		due, interval = t.updated+s.Expiration.Milliseconds(), s.ExpirationInterval
	default:
		return
	}
	every := max(interval.Milliseconds(), 1)
	at := m.clock.Time((max(due, after+1) + every - 1) / every * every)
	if t.scan != nil && t.scan.index >= 0 {
		if !at.Before(t.scan.at) {
			return
		}
		m.timers.cancel(t.scan)
	}
	t.scan = m.timers.add(at, func(now time.Time) coordinator.Output { return m.look(t, now) })
}

// look does what is due for t: it aborts a transaction that timed out, and forgets an id that was not used for long.
func (m *Machine) look(t *txn, now time.Time) coordinator.Output {
	m.scheduleAfter(t, m.clock.Millis(now)) // also for the next try, should this one fail
	switch {
	case m.timedOut(t, now):
		out, err := m.fence(t, now)
		if err != nil {
			return coordinator.Output{} // no producer id in reserve; next time
		}
		return out
	case m.expired(t, now):
		var out coordinator.Output
		out.Batch.Records = []coordinator.KeyValue{{Key: encodeKey(t.id)}}
		return out
	}
	return coordinator.Output{}
}

func (m *Machine) timedOut(t *txn, now time.Time) bool {
	return t.state == Ongoing && t.timeoutMillis != noTimeout && t.started+int64(t.timeoutMillis) < m.clock.Millis(now)
}

func (m *Machine) expired(t *txn, now time.Time) bool {
	return t.state != Ongoing && !t.completing() &&
		t.updated <= m.clock.Millis(now)-m.o.Settings().Expiration.Milliseconds()
}

package groupcoordinator

import (
	"time"

	"oncelog/coordinator"
	"oncelog/internal/timerheap"
)

// timerFunc handles an expired timer and adds its records and replies to out.
type timerFunc func(now time.Time, out *coordinator.Output)

// timer is a deadline of a group or a member.
type timer = timerheap.Timer[timerFunc]

// maxDelayMillis is about 35 years. It keeps deadlines within the range of a time.Duration.
const maxDelayMillis = 1 << 40

// A timerQueue holds the running timers of a machine.
type timerQueue struct {
	timerheap.Heap[timerFunc]
	clock coordinator.Clock // started by Recover
}

// start starts or restarts t. Deadlines are whole milliseconds on the queue's clock.
func (q *timerQueue) start(t *timer, now time.Time, delayMillis int64) {
	q.Start(t, q.clock.Time(q.clock.Millis(now)+min(delayMillis, maxDelayMillis)))
}

// Deadline implements coordinator.Machine.
func (m *Machine) Deadline() time.Time { return m.timers.Next() }

// Tick implements coordinator.Machine. It fires due timers until their records fill a batch.
func (m *Machine) Tick(now time.Time) coordinator.Output {
	var out coordinator.Output
	for size := 0; size < maxBatchBytes; {
		t := m.timers.PopDue(now)
		if t == nil {
			break
		}
		before := len(out.Batch.Records)
		t.Value(now, &out)
		size += sizeOf(out.Batch.Records[before:])
	}
	return out
}

// onExpiry makes t run step, as an operation of its own that sees the records of earlier timers.
// The timer fires again after retryMillis unless the step, or the replay of its records, stops it.
// So a failed append is retried.
func (q *timerQueue) onExpiry(t *timer, step coordinator.Step) {
	const retryMillis = 1000
	t.Value = func(now time.Time, out *coordinator.Output) {
		q.start(t, now, retryMillis)
		out.Next = append(out.Next, func(now time.Time) coordinator.Output {
			if !t.Running() {
				return coordinator.Output{}
			}
			return step(now)
		})
	}
}

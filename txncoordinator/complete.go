package txncoordinator

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/controlmarkers"
	"oncelog/coordinator"
)

const (
	// completeDelay is how long a Complete record may wait for the producer's next transaction. A
	// new coordinator repeats the markers of the transactions that ended within this time.
	completeDelay = time.Second
	// completeRetryDelay is the delay before a failed append of a Complete record is retried.
	completeRetryDelay = 100 * time.Millisecond
)

// Marked records that some partitions of sent have their marker or no longer exist. When no
// partition remains, it answers the EndTxn and completes the transaction.
func (m *Machine) Marked(now time.Time, sent *Markers, partitions Partitions) coordinator.Output {
	t := m.awaiting(sent)
	if t == nil {
		return coordinator.Output{}
	}
	t.unmarked = t.unmarked.minus(partitions)
	if len(t.unmarked) > 0 {
		return coordinator.Output{}
	}
	return m.finish(t, now, !sent.Resent && !t.behind)
}

// overtaken records that a partition has rejected a resent marker, because it holds records of the
// producer's next transaction. That proves that all markers were committed, and any partition of
// sent may have been added provisionally.
func (m *Machine) overtaken(now time.Time, sent *Markers) coordinator.Output {
	t := m.awaiting(sent)
	if t == nil {
		return coordinator.Output{}
	}
	t.unmarked = nil
	t.continued = t.partitions
	return m.finish(t, now, false)
}

// outdated records that partitions have rejected their marker, because they have seen a later epoch
// of the producer. They need it no longer, and the producer id is retired once t is complete.
func (m *Machine) outdated(now time.Time, sent *Markers, partitions Partitions) coordinator.Output {
	t := m.awaiting(sent)
	if t == nil {
		return coordinator.Output{}
	}
	t.behind = true
	return m.Marked(now, sent, partitions)
}

// awaiting returns the transaction that waits for the given markers, or nil.
func (m *Machine) awaiting(sent *Markers) *txn {
	t := m.txns[sent.TransactionalID]
	if t == nil || len(t.unmarked) == 0 || (Producer{t.producerID, t.epoch}) != sent.Producer {
		return nil
	}
	return t
}

// finish ends the waits for t, whose markers are all written. The outcome follows from the Prepare
// record and the markers, so no reply waits for the Complete record.
func (m *Machine) finish(t *txn, now time.Time, mayDefer bool) coordinator.Output {
	t.marked = true
	m.opts.Metrics.completed(t.shownState(), m.clock.Millis(now)-t.updated)
	out := m.wake(t)
	if mayDefer && t.clientVersion >= controlmarkers.TransactionV2 && t.epoch < math.MaxInt16 &&
		m.opts.Provisional != nil && m.opts.Provisional(t.partitions) {
		t.deferred = true
		m.completeAt(t, now.Add(completeDelay))
		return out
	}
	step := func(now time.Time) coordinator.Output { return m.complete(t, now) }
	out.Next = append([]coordinator.Step{step}, out.Next...)
	return out
}

// finishEmpty returns the step that finishes a transaction without partitions, once its Prepare
// record is appended. That may not be committed yet, so the replies must wait.
func (m *Machine) finishEmpty(t *txn) coordinator.Step {
	return func(now time.Time) coordinator.Output {
		out := m.finish(t, now, false)
		out.Replies = out.Immediate
		out.Immediate = nil
		return out
	}
}

func (m *Machine) completeAt(t *txn, at time.Time) {
	m.timers.Stop(t.completion)
	t.completion = m.timers.Add(at, func(now time.Time) coordinator.Output {
		return m.complete(t, now)
	})
}

// shownState is like t.state, but a transaction that has all its markers counts as complete.
func (t *txn) shownState() kmsg.TransactionState {
	switch {
	case !t.marked:
		return t.state
	case t.state == PrepareCommit:
		return CompleteCommit
	}
	return CompleteAbort
}

// completed returns the metadata of t after its Complete record.
func (t *txn) completed() metadata {
	next := t.metadata
	next.state = t.shownState()
	next.partitions = nil
	if t.nextProducerID != noProducerID {
		next.producerID = t.nextProducerID
		next.epoch = 0
		next.nextProducerID = noProducerID
	}
	return next
}

// complete appends the Complete record of t, unless it has one.
func (m *Machine) complete(t *txn, now time.Time) coordinator.Output {
	if !t.marked {
		return coordinator.Output{}
	}
	out := m.completeAndBegin(t, t.continued, now)
	out.Failed = func(error) []coordinator.Reply {
		m.completeAt(t, now.Add(completeRetryDelay))
		return nil
	}
	return out
}

// completeAndBegin appends the Complete record of t, and an Ongoing one if there are partitions.
// They share a batch, because a coordinator that loaded only the first would not look for the
// records of provisional adds.
func (m *Machine) completeAndBegin(
	t *txn, partitions Partitions, now time.Time,
) coordinator.Output {
	next := t.completed()
	out := m.transition(t, next, now)
	if t.behind {
		return m.retire(t, out, now)
	}
	out.Batch.Lazy = true
	if len(partitions) > 0 {
		next.previousProducerID = next.producerID
		next.state = Ongoing
		next.partitions = partitions
		next.startMillis = now.UnixMilli()
		out.Batch.Records = append(out.Batch.Records, m.record(t, next, now).Batch.Records...)
	}
	return out
}

// retire adds an abort at the highest epoch to out, which completes t. Every partition accepts that
// marker, and the next InitProducerId allocates a new producer id.
func (m *Machine) retire(t *txn, out coordinator.Output, now time.Time) coordinator.Output {
	next := t.metadata
	next.state = PrepareAbort
	next.epoch = math.MaxInt16
	next.lastEpoch = noEpoch
	next.clientVersion = controlmarkers.TransactionV0
	out.Batch.Records = append(out.Batch.Records, m.record(t, next, now).Batch.Records...)
	out.Effects = []any{m.markersOf(t.id, &next)}
	return out
}

// afterComplete runs op once t, which has all its markers, has its Complete record.
func (m *Machine) afterComplete(
	t *txn, to coordinator.Token, now time.Time, op coordinator.Step,
) coordinator.Output {
	out := m.completeAndBegin(t, t.continued, now)
	out.Failed = failCaller(to)
	out.Next = []coordinator.Step{func(now time.Time) coordinator.Output {
		out := op(now)
		out.Failed = failCaller(to)
		return out
	}}
	return out
}

// failCaller is for an Output without replies that may run as a step, which has no caller.
func failCaller(to coordinator.Token) func(error) []coordinator.Reply {
	return func(err error) []coordinator.Reply { return to.Fail(err).Replies }
}

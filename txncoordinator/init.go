package txncoordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/coordinator"
)

// Producer is a producer id and its epoch.
type Producer struct {
	ID    int64
	Epoch int16
}

// NoProducer represents the absence of a producer id and epoch.
var NoProducer = Producer{noProducerID, noEpoch}

// InitProducerID is one InitProducerId request with a transactional id.
type InitProducerID struct {
	TransactionalID string
	TimeoutMillis   int32
	Expected        Producer      // NoProducer if the client has none yet
	Wait            time.Duration // how long to wait for a completing transaction
}

// InitProducerID replies with a Producer that fences all earlier producers of the transactional id.
// If a transaction is open, it aborts the transaction and fails with CONCURRENT_TRANSACTIONS, so
// that the client retries.
func (m *Machine) InitProducerID(
	now time.Time, to coordinator.Token, r InitProducerID,
) coordinator.Output {
	t := m.txns[r.TransactionalID]
	if t == nil {
		if len(r.TransactionalID) > maxIDLen {
			return to.Fail(kerr.InvalidRequest)
		}
		if m.opts.Admit != nil && !m.opts.Admit(r.TransactionalID) {
			return to.Fail(kerr.PolicyViolation)
		}
		id, err := m.opts.NextProducerID()
		if err != nil {
			return to.Fail(err)
		}
		t = m.add(r.TransactionalID)
		t.producerID = id
		t.timeoutMillis = r.TimeoutMillis
		t.updateMillis = now.UnixMilli()
		t.updated = m.clock.Millis(now)
		m.schedule(t)
	}
	if t.completing() {
		return m.retryLater(t, to, now, r.Wait, func(then time.Time) coordinator.Output {
			r.Wait -= then.Sub(now)
			return m.InitProducerID(then, to, r)
		})
	}
	expected := r.Expected
	retry := t.bumpedFrom != nil && *t.bumpedFrom == expected
	if !retry && expected != NoProducer && t.epoch != noEpoch && expected.ID != t.producerID &&
		!(expected.ID == t.previousProducerID && exhausted(expected.Epoch)) {
		return to.Fail(kerr.ProducerFenced)
	}
	if t.state == Ongoing {
		out, err := m.fence(t, now)
		if err != nil {
			return to.Fail(err)
		}
		out.Replies = []coordinator.Reply{{To: to, Err: kerr.ConcurrentTransactions}}
		return out
	}
	next := t.metadata
	next.state = Empty
	next.partitions = nil
	next.startMillis = -1
	next.nextProducerID = noProducerID
	next.timeoutMillis = r.TimeoutMillis
	if !retry {
		if err := m.bumpEpoch(t, &next, expected); err != nil {
			return to.Fail(err)
		}
	}
	var out coordinator.Output
	if next.producerID == t.producerID && next.epoch == t.epoch {
		out = m.record(t, next, now) // keeps previousProducerID for the next retry
	} else {
		out = m.transition(t, next, now)
	}
	if expected != NoProducer &&
		m.opts.Settings().TransactionVersion == controlmarkers.TransactionV0 {
		out.Next = []coordinator.Step{func(time.Time) coordinator.Output {
			t.bumpedFrom = new(expected)
			return coordinator.Output{}
		}}
	}
	out.Replies = []coordinator.Reply{{To: to, Value: Producer{next.producerID, next.epoch}}}
	return out
}

// bumpEpoch sets the epoch that InitProducerId returns in next. It allocates a new producer id if
// the epoch is exhausted.
func (m *Machine) bumpEpoch(t *txn, next *metadata, expected Producer) error {
	switch {
	case exhausted(t.epoch) && (expected == NoProducer || expected.Epoch == t.epoch):
		id, err := m.opts.NextProducerID()
		if err != nil {
			return err
		}
		next.producerID = id
		next.epoch = 0
		next.lastEpoch = expected.Epoch
	case expected == NoProducer:
		next.epoch = t.epoch + 1
		next.lastEpoch = noEpoch
	case expected.Epoch == t.epoch || t.epoch == noEpoch:
		next.epoch = t.epoch + 1
		next.lastEpoch = t.epoch
	case expected.Epoch == t.lastEpoch:
		// A retry after a lost response receives the same producer.
	default:
		return kerr.ProducerFenced
	}
	return nil
}

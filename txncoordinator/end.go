package txncoordinator

import (
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/coordinator"
)

// EndTxn is one EndTxn request.
type EndTxn struct {
	TransactionalID string
	Producer        Producer
	Commit          bool
	ClientVersion   int16         // TransactionV2 for EndTxn v5+, else TransactionV0
	Wait            time.Duration // how long to wait for the completion
	// OnlyStart, if not nil, makes this an operator's abort of the transaction that began then.
	OnlyStart *int64
}

// EndTxn commits or aborts the transaction. It replies with the Producer for the next transaction
// when this one has its markers, or after r.Wait at the latest.
func (m *Machine) EndTxn(now time.Time, to coordinator.Token, r EndTxn) coordinator.Output {
	t := m.txns[r.TransactionalID]
	if t == nil {
		return to.Fail(kerr.InvalidProducerIDMapping)
	}
	if t.marked {
		return m.afterComplete(t, to, now, func(now time.Time) coordinator.Output {
			return m.EndTxn(now, to, r)
		})
	}
	if r.OnlyStart != nil {
		return m.terminate(t, now, to, r)
	}
	err := t.validateEnd(r)
	if r.ClientVersion >= controlmarkers.TransactionV2 {
		err = t.validateEndV5(r)
	}
	switch {
	case err == errAlreadyEnded:
		return to.Reply(Producer{t.producerID, t.epoch})
	case err != nil:
		return to.Fail(err)
	case m.tooNew(r.ClientVersion):
		return to.Fail(kerr.UnsupportedVersion)
	case r.Commit && m.hold.end != nil:
		return m.holdCommit(to, r)
	case r.Commit:
		m.hold.commits++
	}
	next := t.metadata
	next.clientVersion = r.ClientVersion
	if err := m.prepare(t, &next, r.Commit, now); err != nil {
		return to.Fail(err)
	}
	reply := coordinator.Reply{To: to, Value: Producer{next.producerID, next.epoch}}
	if next.nextProducerID != noProducerID {
		reply.Value = Producer{next.nextProducerID, 0}
	}
	return m.replyWhenComplete(t, m.appendPrepare(t, next, now), reply, r.Wait)
}

// terminate aborts the open transaction as its timeout would, if it is the one that r names.
func (m *Machine) terminate(
	t *txn, now time.Time, to coordinator.Token, r EndTxn,
) coordinator.Output {
	if t.state != Ongoing || t.startMillis != *r.OnlyStart ||
		(Producer{t.producerID, t.epoch}) != r.Producer {
		return to.Fail(kerr.InvalidTxnState)
	}
	out, err := m.fence(t, now)
	if err != nil {
		return to.Fail(err)
	}
	return m.replyWhenComplete(t, out, coordinator.Reply{To: to, Value: NoProducer}, r.Wait)
}

// replyWhenComplete adds reply to out, which prepares the end of t. The reply is sent when t has
// its markers, or after wait at the latest.
func (m *Machine) replyWhenComplete(
	t *txn, out coordinator.Output, reply coordinator.Reply, wait time.Duration,
) coordinator.Output {
	if wait <= 0 {
		out.Replies = []coordinator.Reply{reply}
		return out
	}
	park := func(now time.Time) coordinator.Output {
		m.park(t, &waiter{reply: reply}, reply, now, wait)
		return coordinator.Output{}
	}
	out.Next = append([]coordinator.Step{park}, out.Next...)
	return out
}

// prepare moves next to a Prepare state. next must be a copy of t's metadata with clientVersion
// set. Under transaction version 2, prepare bumps the epoch, and reserves a new producer id if the
// epoch is exhausted.
func (m *Machine) prepare(t *txn, next *metadata, commit bool, now time.Time) error {
	next.state = PrepareAbort
	if commit {
		next.state = PrepareCommit
	}
	next.partitions = t.added()
	if t.state != Ongoing {
		next.startMillis = now.UnixMilli()
		next.partitions = nil
	}
	if next.clientVersion < controlmarkers.TransactionV2 || t.epoch == math.MaxInt16 {
		return nil
	}
	if exhausted(t.epoch) {
		id, err := m.opts.NextProducerID()
		if err != nil {
			return err
		}
		next.nextProducerID = id
	}
	next.epoch = t.epoch + 1
	next.lastEpoch = t.epoch
	return nil
}

// appendPrepare appends the Prepare record, with the transaction's markers as its effect.
func (m *Machine) appendPrepare(t *txn, next metadata, now time.Time) coordinator.Output {
	out := m.transition(t, next, now)
	if len(next.partitions) == 0 {
		out.Next = []coordinator.Step{m.finishEmpty(t)}
		return out
	}
	out.Effects = []any{m.markersOf(t.id, &next)}
	return out
}

// fence aborts an open transaction on InitProducerId or after a timeout. The cluster's transaction
// version, not the client's, determines how the epoch is bumped.
func (m *Machine) fence(t *txn, now time.Time) (coordinator.Output, error) {
	next := t.metadata
	next.clientVersion = controlmarkers.TransactionV0
	if m.opts.Settings().TransactionVersion >= controlmarkers.TransactionV2 {
		next.clientVersion = controlmarkers.TransactionV2
	}
	if err := m.prepare(t, &next, false, now); err != nil {
		return coordinator.Output{}, err
	}
	if next.clientVersion < controlmarkers.TransactionV2 && t.epoch < math.MaxInt16 {
		next.epoch = t.epoch + 1
		next.lastEpoch = noEpoch
	}
	return m.appendPrepare(t, next, now), nil
}

// errAlreadyEnded identifies the retry of an EndTxn that succeeded. The retry receives the same
// response.
var errAlreadyEnded = errors.New("transaction already ended with this outcome")

// validateEnd checks an EndTxn up to v4, which does not bump the epoch.
func (t *txn) validateEnd(r EndTxn) error {
	switch {
	case t.producerID != r.Producer.ID:
		return kerr.InvalidProducerIDMapping
	case t.epoch != r.Producer.Epoch:
		return kerr.ProducerFenced
	case t.completing():
		return kerr.ConcurrentTransactions
	case t.state == Ongoing:
		return nil
	case t.endedWith(r.Commit):
		return errAlreadyEnded
	}
	return kerr.InvalidTxnState
}

// validateEndV5 checks an EndTxn of v5 or later, which bumps the epoch (KIP-890). A retry therefore
// carries the previous epoch.
func (t *txn) validateEndV5(r EndTxn) error {
	if t.completing() {
		return kerr.ConcurrentTransactions
	}
	current := t.epoch == r.Producer.Epoch
	overflowed := t.previousProducerID == r.Producer.ID &&
		r.Producer.Epoch == lastClientEpoch && t.epoch == 0
	bumped := int(t.epoch) == int(r.Producer.Epoch)+1 || overflowed
	switch {
	case t.producerID != r.Producer.ID && !overflowed:
		return kerr.InvalidProducerIDMapping
	case t.state == Ongoing && current:
		return nil
	case t.state == Ongoing || t.state == Empty && !current || !current && !bumped:
		return kerr.ProducerFenced
	case current && r.Commit:
		return kerr.InvalidTxnState // nothing to commit
	case current:
		return nil // aborting an empty transaction still bumps the epoch
	case t.endedWith(r.Commit):
		return errAlreadyEnded
	case r.Commit:
		// The coordinator aborted the transaction. Applications recover from being fenced, while
		// INVALID_TXN_STATE is fatal to them (KAFKA-20785).
		return kerr.ProducerFenced
	}
	return kerr.InvalidTxnState
}

// endedWith reports whether the last transaction completed with the given outcome.
func (t *txn) endedWith(commit bool) bool {
	if commit {
		return t.state == CompleteCommit
	}
	return t.state == CompleteAbort
}

// Markers is the effect of a Prepare record: the markers to write to the transaction's partitions.
// It is immutable.
type Markers struct {
	TransactionalID    string
	Producer           Producer
	Commit             bool
	CoordinatorEpoch   int32
	TransactionVersion int16
	Partitions         Partitions
	Resent             bool // an earlier coordinator may have written them
	// MetadataIndex tells that the transaction has no records in a topic that was deleted by then.
	MetadataIndex int64
}

func (m *Machine) markersOf(id string, prepared *metadata) *Markers {
	return &Markers{
		TransactionalID:    id,
		Producer:           Producer{prepared.producerID, prepared.epoch},
		Commit:             prepared.state == PrepareCommit,
		CoordinatorEpoch:   m.opts.CoordinatorEpoch,
		TransactionVersion: prepared.clientVersion,
		Partitions:         prepared.partitions,
		MetadataIndex:      m.txns[id].metadataIndex,
	}
}

// MayBeOvertaken reports whether a partition may already hold the producer's next transaction.
func (m *Markers) MayBeOvertaken() bool {
	return m.Resent && m.TransactionVersion >= controlmarkers.TransactionV2 &&
		m.Producer.Epoch < math.MaxInt16
}

package txncoordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/coordinator"
)

// AddPartitions is one transaction of an AddPartitionsToTxn request, an AddOffsetsToTxn request, or
// an implicit add.
type AddPartitions struct {
	TransactionalID string
	Producer        Producer
	Partitions      Partitions
	ClientVersion   int16         // TransactionV2 for implicit adds (KIP-890), else TransactionV0
	Wait            time.Duration // how long to wait for a completing transaction
	// Provisional means that the caller is the partitions' leader, and accepts a [Provisional].
	Provisional bool
	// MetadataIndex is that of the image in which the topics were looked up, or a lower one.
	MetadataIndex int64
}

// A Provisional is the result of an add whose record may not be committed. It is no failure: the
// leader may append the transaction's first batch if the producer's last marker in that partition
// has the batch's epoch and this coordinator epoch.
type Provisional struct{ CoordinatorEpoch int32 }

func (Provisional) Error() string { return "the partitions are added provisionally" }

// AddPartitions adds partitions to the transaction, and begins one if none is open. It replies with
// nil, or with empty Partitions if it had nothing to write, or fails with a [Provisional].
func (m *Machine) AddPartitions(
	now time.Time, to coordinator.Token, r AddPartitions,
) coordinator.Output {
	t := m.txns[r.TransactionalID]
	if t != nil {
		t.metadataIndex = min(t.metadataIndex, r.MetadataIndex)
	}
	switch {
	case t == nil:
		return to.Fail(kerr.InvalidProducerIDMapping)
	case m.mayAddProvisionally(t, &r):
		return m.addProvisionally(t, now, to, &r)
	case t.completing():
		return m.retryLater(t, to, now, r.Wait, func(then time.Time) coordinator.Output {
			r.Wait -= then.Sub(now)
			return m.AddPartitions(then, to, r)
		})
	case t.producerID != r.Producer.ID:
		return to.Fail(kerr.InvalidProducerIDMapping)
	case t.epoch != r.Producer.Epoch:
		return to.Fail(kerr.ProducerFenced)
	case t.state == Ongoing && t.added().contains(r.Partitions):
		return to.Reply(Partitions{})
	case m.tooNew(r.ClientVersion):
		return to.Fail(kerr.UnsupportedVersion)
	}
	next := t.metadata
	next.state = Ongoing
	next.clientVersion = r.ClientVersion
	next.partitions = t.partitions.union(r.Partitions)
	if t.state != Ongoing {
		next.startMillis = now.UnixMilli()
		t.metadataIndex = r.MetadataIndex
	}
	t.reserved = t.reserved.minus(r.Partitions)
	out := m.transition(t, next, now)
	out.Replies = []coordinator.Reply{{To: to}}
	return out
}

// added returns the partitions that the producer has added to its transaction.
func (t *txn) added() Partitions {
	if len(t.reserved) == 0 {
		return t.partitions
	}
	return t.partitions.minus(t.reserved)
}

// mayAddProvisionally reports whether r continues in partitions of the previous transaction, which
// a new coordinator would examine.
func (m *Machine) mayAddProvisionally(t *txn, r *AddPartitions) bool {
	previous := t.reserved
	if t.deferred {
		previous = t.partitions
	}
	return r.Provisional && len(previous) > 0 && r.Producer == Producer{t.producerID, t.epoch} &&
		previous.contains(r.Partitions) && !m.tooNew(r.ClientVersion) && m.opts.Provisional(nil)
}

// addProvisionally replies without waiting for a commit. The first add reserves all partitions of
// the previous transaction, so the later ones write nothing.
func (m *Machine) addProvisionally(
	t *txn, now time.Time, to coordinator.Token, r *AddPartitions,
) (out coordinator.Output) {
	if t.deferred {
		reserved := t.partitions.minus(r.Partitions)
		t.metadataIndex = r.MetadataIndex
		out = m.completeAndBegin(t, t.partitions, now)
		out.Failed = failCaller(to)
		out.Next = []coordinator.Step{func(time.Time) coordinator.Output {
			t.reserved = reserved
			return coordinator.Output{}
		}}
	} else {
		t.reserved = t.reserved.minus(r.Partitions)
	}
	out.Immediate = []coordinator.Reply{{To: to, Err: Provisional{m.opts.CoordinatorEpoch}}}
	return out
}

// tooNew reports whether the client's transaction version needs record fields that the cluster's
// level lacks. Kafka accepts such a request, fails to write it, and leaves the id unusable until
// the next load.
func (m *Machine) tooNew(clientVersion int16) bool {
	return clientVersion > controlmarkers.TransactionV0 &&
		m.opts.Settings().TransactionVersion == controlmarkers.TransactionV0
}

// Verify is a request to check that partitions are in the open transaction.
type Verify struct {
	TransactionalID string
	Producer        Producer
	Partitions      Partitions
}

// Verify replies with the requested Partitions that are not in the transaction. The list is never
// nil. An error applies to all partitions.
func (m *Machine) Verify(now time.Time, to coordinator.Token, r Verify) coordinator.Output {
	t := m.txns[r.TransactionalID]
	switch {
	case t == nil, t.producerID != r.Producer.ID:
		return to.Fail(kerr.InvalidProducerIDMapping)
	case t.epoch != r.Producer.Epoch:
		return to.Fail(kerr.ProducerFenced)
	case t.marked:
		return to.Reply(append(Partitions{}, r.Partitions.minus(t.continued)...))
	case t.completing():
		return to.Fail(kerr.ConcurrentTransactions)
	}
	return to.Reply(append(Partitions{}, r.Partitions.minus(t.added())...))
}

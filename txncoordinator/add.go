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
}

// AddPartitions adds partitions to the transaction, and begins one if none is open. It replies with
// nil, or with empty Partitions if it had nothing to write.
func (m *Machine) AddPartitions(
	now time.Time, to coordinator.Token, r AddPartitions,
) coordinator.Output {
	t := m.txns[r.TransactionalID]
	switch {
	case t == nil:
		return to.Fail(kerr.InvalidProducerIDMapping)
	case t.completing():
		return m.retryLater(t, to, now, r.Wait, func(then time.Time) coordinator.Output {
			r.Wait -= then.Sub(now)
			return m.AddPartitions(then, to, r)
		})
	case t.producerID != r.Producer.ID:
		return to.Fail(kerr.InvalidProducerIDMapping)
	case t.epoch != r.Producer.Epoch:
		return to.Fail(kerr.ProducerFenced)
	case t.state == Ongoing && t.partitions.contains(r.Partitions):
		return to.Reply(Partitions{})
	case m.tooNew(r.ClientVersion):
		return to.Fail(kerr.UnsupportedVersion)
	}
	next := t.metadata
	next.state, next.clientVersion = Ongoing, r.ClientVersion
	next.partitions = t.partitions.union(r.Partitions)
	if t.state != Ongoing {
		next.startMillis = now.UnixMilli()
	}
	out := m.transition(t, next, now)
	out.Replies = []coordinator.Reply{{To: to}}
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
	case t.completing():
		return to.Fail(kerr.ConcurrentTransactions)
	}
	return to.Reply(append(Partitions{}, r.Partitions.minus(t.partitions)...))
}

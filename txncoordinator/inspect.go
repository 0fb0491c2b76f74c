package txncoordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

// sorted returns all transactional ids in ascending order.
func (m *Machine) sorted() []*txn {
	return slices.SortedFunc(maps.Values(m.txns), func(a, b *txn) int {
		return cmp.Compare(a.id, b.id)
	})
}

// Describe replies with the kmsg.DescribeTransactionsResponseTransactionState of one id.
func (m *Machine) Describe(now time.Time, to coordinator.Token, id string) coordinator.Output {
	t := m.txns[id]
	if t == nil {
		return to.Fail(kerr.TransactionalIDNotFound)
	}
	row := kmsg.NewDescribeTransactionsResponseTransactionState()
	row.TransactionalID = t.id
	row.State = t.shownState().String()
	row.TimeoutMillis = t.timeoutMillis
	row.StartTimestamp = t.startMillis
	row.ProducerID = t.producerID
	row.ProducerEpoch = t.epoch
	partitions := t.added()
	if t.completing() {
		partitions = t.unmarked.union(t.continued)
	}
	for _, topic := range partitions {
		row.Topics = append(row.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{
			Topic: topic.Name, Partitions: slices.Clone(topic.Partitions),
		})
	}
	return to.Reply(row)
}

// Filter selects rows of List.
type Filter struct {
	States      map[kmsg.TransactionState]bool // nil matches all
	ProducerIDs map[int64]bool                 // nil matches all
	LongerThan  time.Duration                  // negative matches all
	ID          func(id string) bool           // nil matches all
}

// List replies with the []kmsg.ListTransactionsResponseTransactionState that match f, sorted by id.
func (m *Machine) List(now time.Time, to coordinator.Token, f Filter) coordinator.Output {
	var rows []kmsg.ListTransactionsResponseTransactionState
	for _, t := range m.sorted() {
		if !f.matches(t, m.ageMillis(t, now)) {
			continue
		}
		row := kmsg.NewListTransactionsResponseTransactionState()
		row.TransactionalID = t.id
		row.ProducerID = t.producerID
		row.TransactionState = t.shownState().String()
		rows = append(rows, row)
	}
	return to.Reply(rows)
}

// ageMillis returns the time since t's last transaction began. An id without a transaction has the
// start timestamp -1 and so counts as very old, as in Kafka.
func (m *Machine) ageMillis(t *txn, now time.Time) int64 {
	if t.startMillis < 0 {
		return now.UnixMilli() - t.startMillis
	}
	return m.clock.Millis(now) - t.started
}

func (f *Filter) matches(t *txn, ageMillis int64) bool {
	switch {
	case f.States != nil && !f.States[t.shownState()]:
		return false
	case f.ProducerIDs != nil && !f.ProducerIDs[t.producerID]:
		return false
	case f.LongerThan >= 0 && ageMillis <= f.LongerThan.Milliseconds():
		return false
	case f.ID != nil && !f.ID(t.id):
		return false
	}
	return true
}

// Summary is a snapshot of one machine, for metrics.
type Summary struct {
	States      [CompleteAbort + 1]int // number of transactional ids by state
	OldestStart time.Time              // start of the oldest open transaction, or zero
}

// Summarize replies with a Summary.
func (m *Machine) Summarize(now time.Time, to coordinator.Token) coordinator.Output {
	s := Summary{States: m.counts}
	if m.counts[Ongoing]+m.counts[PrepareCommit]+m.counts[PrepareAbort] > 0 {
		for _, t := range m.txns {
			s.States[t.state]--
			s.States[t.shownState()]++
			start := m.clock.Time(t.started)
			if t.state == Ongoing && (s.OldestStart.IsZero() || start.Before(s.OldestStart)) {
				s.OldestStart = start
			}
		}
	}
	return to.Reply(s)
}

// SubmitAwaitingOwners returns, by topic, the start of the oldest open transaction that has no
// timeout.
func SubmitAwaitingOwners(s *Shard) coordinator.Call[map[string]time.Time] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		starts := map[string]time.Time{}
		if m.counts[Ongoing] == 0 {
			return to.Reply(starts)
		}
		for _, t := range m.txns {
			if t.state != Ongoing || t.timeoutMillis != noTimeout {
				continue
			}
			for _, topic := range t.partitions {
				start := m.clock.Time(t.started)
				if other, ok := starts[topic.Name]; !ok || start.Before(other) {
					starts[topic.Name] = start
				}
			}
		}
		return to.Reply(starts)
	}
	return coordinator.Submit[map[string]time.Time](s, op)
}

// SubmitOpenIn returns the transactional ids whose transactions may still need a marker in a topic,
// by producer id.
func SubmitOpenIn(s *Shard, topic string) coordinator.Call[map[int64]string] {
	op := func(m *Machine, _ time.Time, to coordinator.Token) coordinator.Output {
		open := map[int64]string{}
		for _, t := range m.txns {
			partitions := t.partitions
			if t.marked {
				partitions = t.continued
			}
			if _, listed := slices.BinarySearchFunc(partitions, topic, byName); listed {
				open[t.producerID] = t.id
			}
		}
		return to.Reply(open)
	}
	return coordinator.Submit[map[int64]string](s, op)
}

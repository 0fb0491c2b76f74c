package txncoordinator

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/protocol/report"
)

// Shard runs a Machine on one partition of __transaction_state.
type Shard = coordinator.Shard[*Machine]

// IsRejection reports whether the result of an operation makes its producer give up. Such a result
// writes no record, so a deposed coordinator can reach it from outdated state.
func IsRejection[T any](result T, err error) bool {
	absent, _ := any(result).(Partitions)
	return len(absent) > 0 || errors.Is(err, kerr.ProducerFenced) ||
		errors.Is(err, kerr.InvalidProducerIDMapping) || errors.Is(err, kerr.InvalidTxnState)
}

// NeedsConfirmation reports whether a result is valid only from the current coordinator. Besides a
// rejection, that is a verification or an add that wrote no record. A successor may have ended the
// transaction, and a late append would then open one that nobody ends.
func NeedsConfirmation[T any](result T, err error) bool {
	read, _ := any(result).(Partitions)
	return read != nil || IsRejection(result, err)
}

// SubmitInitProducerID queues [Machine.InitProducerID] on s.
func SubmitInitProducerID(s *Shard, r InitProducerID) coordinator.Call[Producer] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.InitProducerID(now, to, r)
	}
	return coordinator.Submit[Producer](s, op)
}

// SubmitAddPartitions queues [Machine.AddPartitions] on s. As with [SubmitVerify], the result is
// the requested partitions that are not in the transaction, so here it is always empty.
func SubmitAddPartitions(s *Shard, r AddPartitions) coordinator.Call[Partitions] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.AddPartitions(now, to, r)
	}
	return coordinator.Submit[Partitions](s, op)
}

// SubmitVerify queues [Machine.Verify] on s.
func SubmitVerify(s *Shard, r Verify) coordinator.Call[Partitions] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.Verify(now, to, r)
	}
	return coordinator.Submit[Partitions](s, op)
}

// SubmitEndTxn queues [Machine.EndTxn] on s.
func SubmitEndTxn(s *Shard, r EndTxn) coordinator.Call[Producer] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.EndTxn(now, to, r)
	}
	return coordinator.Submit[Producer](s, op)
}

// SubmitDescribe queues [Machine.Describe] on s.
func SubmitDescribe(
	s *Shard, id string,
) coordinator.Call[kmsg.DescribeTransactionsResponseTransactionState] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.Describe(now, to, id)
	}
	return coordinator.Submit[kmsg.DescribeTransactionsResponseTransactionState](s, op)
}

// SubmitList queues [Machine.List] on s.
func SubmitList(
	s *Shard, f Filter,
) coordinator.Call[[]kmsg.ListTransactionsResponseTransactionState] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.List(now, to, f)
	}
	return coordinator.Submit[[]kmsg.ListTransactionsResponseTransactionState](s, op)
}

// SubmitSummarize queues [Machine.Summarize] on s.
func SubmitSummarize(s *Shard) coordinator.Call[Summary] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		return m.Summarize(now, to)
	}
	return coordinator.Submit[Summary](s, op)
}

// SubmitTimeoutReport queues the report of an id's last timeout on s.
func SubmitTimeoutReport(s *Shard, id string) coordinator.Call[report.Timeout] {
	op := func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		r := report.Timeout{Now: now}
		if t := m.txns[id]; t != nil && t.timedOutMillis != 0 {
			r.Last = time.UnixMilli(t.timedOutMillis)
		}
		return to.Reply(r)
	}
	return coordinator.Submit[report.Timeout](s, op)
}

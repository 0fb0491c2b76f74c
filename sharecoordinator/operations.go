package sharecoordinator

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
)

// maxBatches limits the batches of one key, so that its snapshot fits into a record batch of the
// default size. The lock limit keeps a leader's state far below it.
const maxBatches = 50_000

// An Op is one of the five operations on a share partition.
type Op int8

// The operations, in the order of their API keys. Each names the fields of Request.State that it
// uses.
const (
	OpInitialize Op = iota // StateEpoch and StartOffset
	OpRead                 // LeaderEpoch
	OpWrite                // all
	OpDelete
	OpSummary
)

// A Request is an operation with its arguments.
type Request struct {
	Op Op
	Key
	State
}

// An Error is a rejection with Kafka's message for it.
type Error struct {
	Code    *kerr.Error
	Message string
}

func (e *Error) Error() string { return e.Code.Message + ": " + e.Message }
func (e *Error) Unwrap() error { return e.Code }

func invalid(message string) error { return &Error{kerr.InvalidRequest, message} }

// Do runs a request. OpRead and OpSummary reply with a State, and the others with nil.
func (m *Machine) Do(now time.Time, to coordinator.Token, r *Request) (out coordinator.Output) {
	e := m.entries[r.Key]
	if err := m.check(r, e); err != nil {
		return to.Fail(err)
	}
	var result any
	switch r.Op {
	case OpInitialize:
		if e == nil || r.StateEpoch > e.StateEpoch {
			out = m.initialize(now, r, e)
		}
	case OpRead:
		result = State{e.StateEpoch, r.LeaderEpoch, e.StartOffset, -1, slices.Clone(e.Batches)}
		if r.LeaderEpoch > e.LeaderEpoch {
			change := State{e.StateEpoch, r.LeaderEpoch, e.StartOffset, e.CompleteCount, nil}
			out = m.update(now, r.Key, e, change)
		}
	case OpWrite:
		out = m.update(now, r.Key, e, e.changeFor(r.State))
	case OpDelete:
		if e != nil {
			out = m.appending(now, encode(snapshotType, r.Key, nil))
		}
	case OpSummary:
		result = State{StartOffset: -1, CompleteCount: -1}
		if e != nil {
			result = State{e.StateEpoch, e.LeaderEpoch, e.StartOffset, e.CompleteCount, nil}
		}
	}
	out.Replies = []coordinator.Reply{{To: to, Value: result}}
	return out
}

// check validates r in Kafka's order. e is nil if the key has no state.
func (m *Machine) check(r *Request, e *entry) error {
	byLeader := r.Op == OpRead || r.Op == OpWrite
	hasStateEpoch := r.Op == OpInitialize || r.Op == OpWrite
	switch {
	case r.Partition < 0:
		return invalid("The partition id cannot be a negative number.")
	case byLeader && r.LeaderEpoch < 0:
		return invalid("The leader epoch cannot be a negative number.")
	case hasStateEpoch && r.StateEpoch < 0:
		return invalid("The state epoch cannot be a negative number.")
	case r.Op == OpRead && e == nil:
		return invalid("Read operation on uninitialized share partition not allowed.")
	case r.Op == OpWrite && e == nil:
		return invalid("Write operation on uninitialized share partition not allowed.")
	case byLeader && r.LeaderEpoch < e.fence:
		return &Error{kerr.FencedLeaderEpoch,
			"The leader epoch in the request is older than the epoch on the broker."}
	case hasStateEpoch && e != nil && r.StateEpoch < e.StateEpoch:
		return kerr.FencedStateEpoch
	case r.Partition >= m.options.Partitions(r.TopicID):
		return kerr.UnknownTopicOrPartition
	case r.Op == OpWrite && e.overflows(r.State):
		return invalid("The share partition has too many state batches.")
	}
	return nil
}

// overflows reports whether a write would exceed maxBatches. Each new batch splits at most two.
func (e *entry) overflows(s State) bool {
	return len(s.Batches) > maxBatches || len(e.Batches)+2*len(s.Batches) > maxBatches &&
		len(Merge(slices.Clone(e.Batches), s.Batches, s.StartOffset)) > maxBatches
}

func (m *Machine) initialize(now time.Time, r *Request, old *entry) coordinator.Output {
	v := value{created: now.UnixMilli(), written: now.UnixMilli()}
	v.StateEpoch = r.StateEpoch
	v.StartOffset = r.StartOffset
	if r.StartOffset == -1 {
		v.CompleteCount = -1
	}
	if old != nil {
		v.snapshotEpoch = old.snapshotEpoch + 1
	}
	return m.appending(now, encode(snapshotType, r.Key, &v))
}

// changeFor returns what a write changes. Only a read raises the leader epoch, and the complete
// count belongs to the higher start offset.
func (e *entry) changeFor(s State) State {
	s.LeaderEpoch = e.LeaderEpoch
	switch {
	case s.StartOffset < e.StartOffset:
		s.StartOffset = e.StartOffset
		s.CompleteCount = e.CompleteCount
	case s.StartOffset == e.StartOffset:
		s.CompleteCount = max(s.CompleteCount, e.CompleteCount)
	}
	return s
}

// update stores a change as an update, or as a snapshot if one is due.
func (m *Machine) update(now time.Time, key Key, e *entry, change State) coordinator.Output {
	v := value{State: change, snapshotEpoch: e.snapshotEpoch}
	if e.updates < m.options.UpdatesPerSnapshot {
		return m.appending(now, encode(updateType, key, &v))
	}
	v.snapshotEpoch++
	v.StateEpoch = e.StateEpoch
	v.created = now.UnixMilli()
	v.written = now.UnixMilli()
	v.Batches = Merge(slices.Clone(e.Batches), change.Batches, change.StartOffset)
	return m.appending(now, encode(snapshotType, key, &v))
}

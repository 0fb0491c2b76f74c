package txncoordinator

import (
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/internal/timerheap"
	"oncelog/protocol"
)

// The states of a transactional id, with the values stored in records.
const (
	Empty          = kmsg.TransactionStateEmpty
	Ongoing        = kmsg.TransactionStateOngoing
	PrepareCommit  = kmsg.TransactionStatePrepareCommit
	PrepareAbort   = kmsg.TransactionStatePrepareAbort
	CompleteCommit = kmsg.TransactionStateCompleteCommit
	CompleteAbort  = kmsg.TransactionStateCompleteAbort
)

const (
	noProducerID = int64(-1)
	noEpoch      = int16(-1)
	// lastClientEpoch is the highest epoch given to a client. The next one appears only in markers
	// and Prepare records.
	lastClientEpoch = math.MaxInt16 - 1
	noTimeout       = protocol.NoTransactionTimeout
)

// exhausted reports whether a client cannot be given a higher epoch.
func exhausted(epoch int16) bool { return epoch >= lastClientEpoch }

// validTransition is indexed by the old state, then the new state.
var validTransition = [CompleteAbort + 1][CompleteAbort + 1]bool{
	Empty:          {Empty: true, Ongoing: true, PrepareAbort: true},
	Ongoing:        {Ongoing: true, PrepareCommit: true, PrepareAbort: true},
	PrepareCommit:  {CompleteCommit: true},
	PrepareAbort:   {CompleteAbort: true},
	CompleteCommit: {Empty: true, Ongoing: true, PrepareAbort: true},
	CompleteAbort:  {Empty: true, Ongoing: true, PrepareAbort: true},
}

// metadata is the hard state of a transactional id: the contents of its last record.
type metadata struct {
	producerID         int64
	previousProducerID int64 // producerID before the last transition
	nextProducerID     int64 // producerID after completion if the epoch is exhausted, else -1
	epoch              int16
	lastEpoch          int16 // the epoch that a retried InitProducerId may carry, or -1
	timeoutMillis      int32
	state              kmsg.TransactionState
	partitions         Partitions
	updateMillis       int64 // Unix time of the last transition
	startMillis        int64 // Unix time of the first add; -1 after InitProducerId
	clientVersion      int16 // transaction version of the last add or end
}

// txn is the state of one transactional id. Everything except metadata is soft state.
type txn struct {
	metadata
	id string
	// metadataIndex is at most the AddPartitions.MetadataIndex of each add of the transaction.
	metadataIndex int64
	// unmarked holds the partitions of a completing transaction that still need a marker.
	unmarked Partitions
	marked   bool // the transaction needs no marker, and only its Complete record is missing
	deferred bool // the Complete record waits for the next transaction; see completeDelay
	// continued holds the partitions of the next transaction, if a resent marker has found it.
	continued Partitions
	behind    bool // a partition has seen a later epoch than the log knows of; see retire
	// reserved holds the partitions that an open transaction has only because the one before had
	// them. Nobody has been told that they are added.
	reserved Partitions

	waiters    []*waiter
	completion *timer // appends the Complete record
	cleanup    *timer // the next check for timeout or expiry
	// started and updated are startMillis and updateMillis on the machine's clock.
	started, updated int64
	// bumpedFrom is the producer that InitProducerId expected, if that request wrote the last
	// record. It identifies retries at transaction.version 0, whose records omit the previous id
	// and epoch.
	bumpedFrom *Producer
	// timedOutMillis is when a transaction last timed out, or 0. It is soft state, for reports.
	timedOutMillis int64
}

// completing reports whether the transaction is in a Prepare state.
func (t *txn) completing() bool { return t.state == PrepareCommit || t.state == PrepareAbort }

// timer runs a step at a deadline.
type timer = timerheap.Timer[coordinator.Step]

// Options configures a Machine.
type Options struct {
	// CoordinatorEpoch is the leader epoch of the partition.
	CoordinatorEpoch int32
	// NextProducerID allocates an unused producer id. It must not block. Its error is returned to
	// the client.
	NextProducerID func() (int64, error)
	// Admit, if set, reports whether there is room for a new id. Replay does not call it.
	Admit func(id string) bool
	// Settings returns the current settings.
	Settings func() Settings
	// Provisional, if set, reports whether adds may be provisional after a transaction in the given
	// partitions. The package documentation has the conditions.
	Provisional func(Partitions) bool
	Metrics     *Metrics // optional
}

// Settings holds the coordinator's parameters from the configuration and the cluster metadata.
type Settings struct {
	TransactionVersion int16         // finalized level of the feature transaction.version
	TimeoutInterval    time.Duration // transaction.abort.timed.out.transaction.cleanup.interval.ms
	Expiration         time.Duration // transactional.id.expiration.ms
	ExpirationInterval time.Duration // transaction.remove.expired.transaction.cleanup.interval.ms
}

// Machine holds the transactional ids of one partition of __transaction_state. Only its shard may
// call its methods.
type Machine struct {
	opts   Options
	txns   map[string]*txn
	ids    coordinator.IDCount // of txns
	timers timerheap.Heap[coordinator.Step]
	counts [CompleteAbort + 1]int
	clock  coordinator.Clock // started by Recover; cleanups run at whole intervals on it
	// recorded passes the clock reading of the newest record from record to Replay.
	recorded int64
	hold     hold
}

// New returns an empty machine.
func New(o Options) *Machine { return &Machine{opts: o, txns: make(map[string]*txn)} }

// Replay implements coordinator.Machine.
func (m *Machine) Replay(offset int64, r coordinator.Record) error {
	if r.IsMarker {
		return nil // this topic has no transactional records for a marker to end
	}
	id, ok, err := decodeKey(r.Key)
	if err != nil || !ok {
		return err
	}
	t := m.txns[id]
	if r.Value == nil {
		if t != nil {
			m.remove(t)
		}
		return nil
	}
	next, err := decodeValue(r.Value)
	if err != nil {
		return err
	}
	if t == nil {
		t = m.add(id)
	}
	m.counts[t.state]--
	m.counts[next.state]++
	t.updated = m.recorded
	if t.state != Ongoing && !t.completing() {
		t.started = m.recorded
	}
	t.metadata = next
	t.unmarked = nil
	t.continued = nil
	t.behind = false
	t.bumpedFrom = nil
	t.marked = false
	t.deferred = false
	m.timers.Stop(t.completion)
	if t.state != Ongoing {
		t.reserved = nil
	}
	if t.completing() {
		t.unmarked = t.partitions
	}
	m.schedule(t)
	return nil
}

func (m *Machine) add(id string) *txn {
	t := &txn{id: id, metadata: metadata{
		producerID: noProducerID, previousProducerID: noProducerID, nextProducerID: noProducerID,
		epoch: noEpoch, lastEpoch: noEpoch, startMillis: -1,
	}}
	m.txns[id] = t
	m.ids.Add(id)
	m.counts[t.state]++
	return t
}

func (m *Machine) remove(t *txn) {
	m.counts[t.state]--
	delete(m.txns, t.id)
	m.ids.Remove(t.id)
	m.timers.Stop(t.cleanup)
}

// IDCount implements coordinator.CountingMachine.
func (m *Machine) IDCount() *coordinator.IDCount { return &m.ids }

// Recover implements coordinator.Machine. It resumes all completing transactions.
func (m *Machine) Recover(now time.Time) coordinator.Output {
	m.clock = coordinator.StartClock(now)
	var out coordinator.Output
	for _, t := range m.sorted() {
		t.started = m.clock.Loaded(t.startMillis)
		t.updated = m.clock.Loaded(t.updateMillis)
		m.schedule(t)
		if !t.completing() {
			continue
		}
		if len(t.unmarked) == 0 {
			out.Next = append(out.Next, m.finishEmpty(t))
			continue
		}
		markers := m.markersOf(t.id, &t.metadata)
		markers.Resent = true
		out.Effects = append(out.Effects, markers)
	}
	return out
}

// Deadline implements coordinator.Machine.
func (m *Machine) Deadline() time.Time { return m.timers.Next() }

// Tick implements coordinator.Machine.
func (m *Machine) Tick(now time.Time) coordinator.Output {
	var out coordinator.Output
	for t := m.timers.PopDue(now); t != nil; t = m.timers.PopDue(now) {
		out.Next = append(out.Next, t.Value)
	}
	return out
}

// transition appends the record that moves t to next. It panics if the transition is invalid.
func (m *Machine) transition(t *txn, next metadata, now time.Time) coordinator.Output {
	if !validTransition[t.state][next.state] {
		panic(fmt.Sprintf("transactional id %q: invalid transition from %v to %v",
			t.id, t.state, next.state))
	}
	next.previousProducerID = t.producerID
	return m.record(t, next, now)
}

// record appends next as the state of t.
func (m *Machine) record(t *txn, next metadata, now time.Time) coordinator.Output {
	next.updateMillis = now.UnixMilli()
	m.recorded = m.clock.Millis(now)
	var out coordinator.Output
	out.Batch.Records = []coordinator.KeyValue{{
		Key:   encodeKey(t.id),
		Value: encodeValue(&next, m.opts.Settings().TransactionVersion),
	}}
	return out
}

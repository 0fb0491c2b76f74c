package idempotence

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"

	"oncelog/controlmarkers"
	"oncelog/protocol"
)

// The errors of Check and CheckMarker wrap one of these.
var (
	// ErrSequence indicates a sequence gap, or a batch older than the deduplication window.
	ErrSequence = errors.New("out of order sequence number")
	// ErrEpoch indicates a stale producer epoch.
	ErrEpoch = errors.New("invalid producer epoch")
	// ErrTransaction indicates a batch that conflicts with the producer's transaction state.
	ErrTransaction = errors.New("invalid transaction state")
	// ErrCoordinatorEpoch indicates a marker from a fenced transaction coordinator.
	ErrCoordinatorEpoch = errors.New("transaction coordinator fenced")
	// ErrProvisional indicates a ProvisionalGuard that is void. The add must be repeated.
	ErrProvisional = errors.New("the transaction's coordinator has changed")
	// ErrTooManyProducers indicates a new producer beyond Check.MaxProducers.
	ErrTooManyProducers = errors.New("too many producers")
)

// maxVerifications limits the verifications of a table. A connection has at most one in progress,
// but those that the coordinator rejected remain until they expire.
const maxVerifications = 1 << 16

// Guard identifies one verification with the transaction coordinator. It becomes invalid when the
// transaction ends, so a delayed batch cannot reopen it. The zero Guard means no verification.
type Guard uint64

const provisional Guard = 1 << 63

// ProvisionalGuard returns the guard for an add that the coordinator with the given epoch has not
// committed yet. It is valid while the producer's last marker is from that coordinator and has the
// batch's epoch. A later coordinator repeats the marker, and so either finds the batch or voids it.
func ProvisionalGuard(coordinatorEpoch int32) Guard {
	return provisional | Guard(uint32(coordinatorEpoch))
}

// Origin is the source of a batch.
type Origin int8

const (
	// Client is a producer.
	Client Origin = iota
	// Coordinator is a group or transaction coordinator. Its sequence numbers are not checked.
	Coordinator
)

// Check holds the options of [Table.Check].
type Check struct {
	Origin Origin
	Guard  Guard // the result of Table.Verify for this append
	// Unverified lets transactional batches begin a transaction without a guard.
	Unverified bool
	// MaxProducers, if positive, is the size from which the table admits no new client.
	MaxProducers int64
	// Trimmed means that the log has lost its first records. The table of a replica that was copied
	// since may know a producer's marker but not its batches.
	Trimmed bool
}

// Verdict is the result of [Table.Check]. The zero Verdict means that the batch is new.
type Verdict struct {
	// Duplicate reports that the batch is already in the log and must not be appended. The other
	// fields then describe the original batch.
	Duplicate bool
	First     int64
	Last      int64
	Timestamp int64 // maximum record timestamp, in Unix milliseconds
}

// Ended is a transaction that a marker ended.
type Ended struct {
	controlmarkers.Aborted
	Commit bool
}

// openTxn is a transaction without a marker.
type openTxn struct {
	first      int64
	producerID int64
	began      int64 // broker time in Unix milliseconds; after a restart, the last append time
}

// unreplicatedTxn is a transaction whose marker is not yet below the high watermark and may still
// be lost.
type unreplicatedTxn struct {
	first, last int64
}

// verification is a check with the transaction coordinator whose batch is not yet appended.
type verification struct {
	guard          Guard
	lowestEpoch    int16 // for which the guard is valid
	lowestSequence int32
	epoch          int16
	tv2            bool // an implicit add, so the transaction is new
	created        int64
}

// Table holds the producer state of one partition.
type Table struct {
	producers     map[int64]*producer
	ongoing       []openTxn         // sorted by first offset
	unreplicated  []unreplicatedTxn // sorted by first offset
	verifications map[int64]*verification
	lastGuard     Guard // only increases, even across Reset and Restore
	journal       journal
}

// New returns an empty table.
func New() *Table {
	return &Table{producers: map[int64]*producer{}}
}

// Reset empties the table. Earlier guards are never reused.
func (t *Table) Reset() { *t = Table{producers: map[int64]*producer{}, lastGuard: t.lastGuard} }

// Check validates a data batch that has a producer id. It does not modify the table.
func (t *Table) Check(h *protocol.BatchHeader, c Check) (Verdict, error) {
	p := t.producers[h.ProducerID]
	if p != nil && c.Origin == Client && p.epoch == h.ProducerEpoch {
		if b := p.find(h.BaseSequence, h.LastSequence()); b != nil {
			return Verdict{
				Duplicate: true, First: b.firstOffset(), Last: b.lastOffset, Timestamp: b.timestamp,
			}, nil
		}
	}
	if p == nil && c.Origin == Client && c.MaxProducers > 0 &&
		int64(len(t.producers)) >= c.MaxProducers {
		return Verdict{}, ErrTooManyProducers
	}
	if err := t.checkGuard(h, c, p); err != nil {
		return Verdict{}, err
	}
	epoch := int16(none)
	if p != nil {
		epoch = p.epoch
	}
	if h.ProducerEpoch < epoch {
		return Verdict{}, fmt.Errorf("producer %d has epoch %d, got %d: %w",
			h.ProducerID, epoch, h.ProducerEpoch, ErrEpoch)
	}
	if c.Origin == Client {
		if err := t.checkSequence(h, p, epoch, c.Trimmed); err != nil {
			return Verdict{}, err
		}
	}
	if p != nil && p.txnFirst != none && !h.Transactional() {
		return Verdict{}, fmt.Errorf(
			"producer %d has a transaction open since offset %d, got a batch outside of it: %w",
			h.ProducerID, p.txnFirst, ErrTransaction)
	}
	return Verdict{}, nil
}

// checkGuard rejects a batch that would open an unverified transaction (KIP-890). A coordinator's
// batch is checked only if it has a guard.
func (t *Table) checkGuard(h *protocol.BatchHeader, c Check, p *producer) error {
	if !h.Transactional() || c.Unverified || c.Origin == Coordinator && c.Guard == 0 {
		return nil
	}
	if p != nil && p.txnFirst != none && p.epoch == h.ProducerEpoch {
		return nil
	}
	// The coordinator has lost the open transaction, which the marker of this one must not commit.
	// The producer aborts after this error, and that ends both. Kafka accepts the batch.
	if p != nil && p.txnFirst != none && p.epoch < h.ProducerEpoch && c.Guard&provisional == 0 {
		return fmt.Errorf("producer %d has a transaction of epoch %d open since offset %d: %w",
			h.ProducerID, p.epoch, p.txnFirst, ErrTransaction)
	}
	if v := t.verifications[h.ProducerID]; v != nil && c.Guard != 0 && v.guard == c.Guard &&
		h.ProducerEpoch >= v.lowestEpoch {
		return nil
	}
	if p != nil && h.ProducerEpoch < p.epoch {
		return nil // The member was fenced after Verify, which Check reports.
	}
	if c.Guard&provisional != 0 {
		if p != nil && p.epoch == h.ProducerEpoch &&
			c.Guard == ProvisionalGuard(p.coordinatorEpoch) {
			return nil
		}
		return fmt.Errorf("producer %d: %w", h.ProducerID, ErrProvisional)
	}
	return fmt.Errorf("batch of producer %d is not part of an ongoing transaction: %w",
		h.ProducerID, ErrTransaction)
}

// checkSequence applies Kafka's sequence rules. epoch is p's epoch, or -1 if p is nil.
func (t *Table) checkSequence(
	h *protocol.BatchHeader, p *producer, epoch int16, trimmed bool,
) error {
	first := h.BaseSequence
	if v := t.verifications[h.ProducerID]; v != nil {
		if v.tv2 && first != 0 && (p == nil || p.count == 0) {
			return fmt.Errorf("producer %d begins with sequence %d: %w",
				h.ProducerID, first, ErrSequence)
		}
		if first > v.lowestSequence {
			return fmt.Errorf("producer %d sent sequence %d, but %d is being verified: %w",
				h.ProducerID, first, v.lowestSequence, ErrSequence)
		}
	}
	switch {
	case epoch == none: // unknown or expired producer: accept any sequence (KIP-360)
	case h.ProducerEpoch != epoch:
		if first != 0 {
			return fmt.Errorf("producer %d begins epoch %d with sequence %d: %w",
				h.ProducerID, h.ProducerEpoch, first, ErrSequence)
		}
	case p.count == 0 && trimmed: // a marker carries no sequence number
	case !follows(p.lastSequence(), first):
		return fmt.Errorf("producer %d sent sequence %d after %d: %w",
			h.ProducerID, first, p.lastSequence(), ErrSequence)
	}
	return nil
}

// CheckMarker validates the producer epoch and coordinator epoch of a marker.
//
// From transaction version 2 on, every marker bumps the epoch. A marker at the current epoch is
// therefore stale if a transaction is open, and a retry otherwise (KIP-1228, KAFKA-19999). Epoch
// 32767 cannot be bumped and is exempt.
func (t *Table) CheckMarker(
	producerID int64, epoch int16, coordinatorEpoch int32, transactionVersion int16,
) error {
	p := t.producers[producerID]
	if p == nil {
		p = newProducer()
	}
	stale := epoch < p.epoch
	if transactionVersion >= controlmarkers.TransactionV2 && epoch == p.epoch &&
		p.txnFirst != none && epoch != math.MaxInt16 {
		stale = true
	}
	if stale {
		return fmt.Errorf("producer %d has epoch %d, got a marker with %d: %w",
			producerID, p.epoch, epoch, ErrEpoch)
	}
	if coordinatorEpoch < p.coordinatorEpoch {
		return fmt.Errorf("producer %d has coordinator epoch %d, got a marker with %d: %w",
			producerID, p.coordinatorEpoch, coordinatorEpoch, ErrCoordinatorEpoch)
	}
	return nil
}

// Verify starts the verification of a batch, or joins the one in progress, and returns its guard.
// It reports false if no verification is needed because the transaction is already open on this
// partition. firstSequence is -1 for a coordinator's batch.
func (t *Table) Verify(
	producerID int64, epoch int16, firstSequence int32, tv2 bool, nowMillis int64,
) (Guard, bool, error) {
	if p := t.producers[producerID]; p != nil {
		if epoch < p.epoch {
			return 0, false, fmt.Errorf("producer %d has epoch %d, got %d: %w",
				producerID, p.epoch, epoch, ErrEpoch)
		}
		if p.txnFirst != none && epoch == p.epoch {
			return 0, false, nil
		}
	}
	v := t.verifications[producerID]
	if v == nil || epoch < v.lowestEpoch { // a marker has voided its guard for this epoch
		if t.verifications == nil {
			t.verifications = map[int64]*verification{}
		}
		if len(t.verifications) >= maxVerifications { // at least half of them expire early
			maps.DeleteFunc(t.verifications, func(_ int64, v *verification) bool {
				return t.lastGuard-v.guard >= maxVerifications/2
			})
		}
		t.lastGuard++
		v = &verification{
			guard: t.lastGuard, lowestSequence: firstSequence, epoch: epoch, tv2: tv2,
			created: nowMillis,
		}
		t.verifications[producerID] = v
	}
	switch {
	case epoch > v.epoch:
		v.epoch = epoch
		v.lowestSequence = firstSequence
		v.tv2 = tv2
	case epoch == v.epoch:
		v.lowestSequence = min(v.lowestSequence, firstSequence)
	}
	return v.guard, true, nil
}

// Apply records an appended data batch that has a producer id. h must hold the assigned offsets.
func (t *Table) Apply(h *protocol.BatchHeader, nowMillis int64) {
	p := t.producer(h.ProducerID)
	t.journal.record(h, p)
	p.setEpoch(h.ProducerEpoch)
	p.add(batch{
		lastSequence: h.LastSequence(), offsetDelta: h.LastOffsetDelta,
		lastOffset: h.LastOffset(), timestamp: h.MaxTimestamp,
	})
	p.lastTimestamp = h.MaxTimestamp
	p.appended = nowMillis
	if !h.Transactional() {
		return
	}
	if p.txnFirst == none {
		p.txnFirst = h.BaseOffset
		t.ongoing = append(t.ongoing, openTxn{h.BaseOffset, h.ProducerID, nowMillis})
	}
	delete(t.verifications, h.ProducerID)
}

// ApplyMarker records an appended marker. It returns the transaction that the marker ended, if one
// was open.
func (t *Table) ApplyMarker(
	h *protocol.BatchHeader, m controlmarkers.Marker, nowMillis int64,
) (Ended, bool) {
	p := t.producer(h.ProducerID)
	t.journal.record(h, p)
	p.setEpoch(h.ProducerEpoch)
	p.coordinatorEpoch = m.CoordinatorEpoch
	p.lastTimestamp = h.MaxTimestamp
	p.appended = nowMillis
	// Under transaction version 2 a marker has the epoch of the next transaction, whose first
	// append may already be waiting for its coordinator (KAFKA-19690).
	// A marker of an earlier epoch may be a late retry. It voids the guard only up to that epoch.
	switch v := t.verifications[h.ProducerID]; {
	case v == nil || v.tv2 && v.epoch == h.ProducerEpoch:
	case v.epoch > h.ProducerEpoch:
		v.lowestEpoch = h.ProducerEpoch + 1
	default:
		delete(t.verifications, h.ProducerID)
	}
	if p.txnFirst == none {
		return Ended{}, false
	}
	e := Ended{Commit: m.Commit}
	e.ProducerID = h.ProducerID
	e.First = p.txnFirst
	e.Last = h.LastOffset()
	p.txnFirst = none
	i, ok := slices.BinarySearchFunc(t.ongoing, e.First, func(o openTxn, first int64) int {
		return cmp.Compare(o.first, first)
	})
	if ok {
		t.ongoing = slices.Delete(t.ongoing, i, i+1)
	}
	t.AddUnreplicated(e.First, e.Last)
	e.LastStable = e.Last + 1
	if len(t.ongoing) > 0 {
		e.LastStable = t.ongoing[0].first
	}
	return e, true
}

// ApplyEmptiedMarker applies a marker that compaction has reduced to its header. Compaction keeps
// that for the producer's epoch, so that a new copy of the log fences the same producers.
func (t *Table) ApplyEmptiedMarker(h *protocol.BatchHeader, nowMillis int64) {
	if p := t.producer(h.ProducerID); p.txnFirst == none {
		t.ApplyMarker(h, controlmarkers.Marker{CoordinatorEpoch: p.coordinatorEpoch}, nowMillis)
	}
}

// AddUnreplicated keeps the transaction from first to its marker at last unstable until the high
// watermark has passed the marker. ApplyMarker calls it; snapshots do not hold this state.
func (t *Table) AddUnreplicated(first, last int64) {
	i, found := slices.BinarySearchFunc(t.unreplicated, first,
		func(u unreplicatedTxn, first int64) int { return cmp.Compare(u.first, first) })
	if !found {
		t.unreplicated = slices.Insert(t.unreplicated, i, unreplicatedTxn{first, last})
	}
}

func (t *Table) producer(id int64) *producer {
	p := t.producers[id]
	if p == nil {
		p = newProducer()
		t.producers[id] = p
	}
	return p
}

// FirstUnstable returns the first offset of the oldest open or unreplicated transaction, or -1 if
// there is none. It drops the journal entries below highWatermark, which must not decrease.
func (t *Table) FirstUnstable(highWatermark int64) int64 {
	t.journal.commit(highWatermark)
	if len(t.unreplicated) > 0 {
		t.unreplicated = slices.DeleteFunc(t.unreplicated, func(u unreplicatedTxn) bool {
			return u.last < highWatermark
		})
	}
	first := int64(none)
	if len(t.ongoing) > 0 {
		first = t.ongoing[0].first
	}
	if len(t.unreplicated) > 0 && (first == none || t.unreplicated[0].first < first) {
		first = t.unreplicated[0].first
	}
	return first
}

// Open returns the number of open transactions and the broker time at which the oldest began, or
// -1. After a restart, that time is the producer's last append.
func (t *Table) Open() (count int, beganMillis int64) {
	if len(t.ongoing) == 0 {
		return 0, none
	}
	return len(t.ongoing), t.ongoing[0].began
}

// Expire removes producers and verifications that have been idle for expirationMillis. It keeps
// producers with an open transaction, and returns the number of producers removed.
func (t *Table) Expire(nowMillis, expirationMillis int64) int {
	before := len(t.producers)
	maps.DeleteFunc(t.producers, func(_ int64, p *producer) bool {
		return p.txnFirst == none && nowMillis-p.appended >= expirationMillis
	})
	maps.DeleteFunc(t.verifications, func(_ int64, v *verification) bool {
		return nowMillis-v.created >= expirationMillis
	})
	return before - len(t.producers)
}

// Len returns the number of producers and of verifications in progress.
func (t *Table) Len() (producers, verifications int) {
	return len(t.producers), len(t.verifications)
}

// Has reports whether the table has an entry for a producer.
func (t *Table) Has(producerID int64) bool { return t.producers[producerID] != nil }

// WindowStart returns the first offset of the oldest batch whose retry is recognized, or -1.
func (t *Table) WindowStart(producerID int64) int64 {
	if p := t.producers[producerID]; p != nil && p.count > 0 {
		return p.at(0).firstOffset()
	}
	return none
}

// Entries iterates over the snapshot entries of all producers, in unspecified order.
func (t *Table) Entries() iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for id, p := range t.producers {
			if !yield(p.entry(id)) {
				return
			}
		}
	}
}

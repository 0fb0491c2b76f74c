package partition

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"oncelog/controlmarkers"
	"oncelog/idempotence"
	"oncelog/protocol"
)

// producerState is a partition's producer table and what it persists: its snapshots and the index
// of aborted transactions. Its methods require Partition.mu.
//
// Invariant: once loaded, the table equals a replay of the log up to its end.
type producerState struct {
	*storage
	table     *idempotence.Table // nil until its first use
	loaded    atomic.Bool        // the table is installed
	snapshots snapshotStore
	txns      *txnIndex // nil until the log is open
	// unstableFloor is the base offset of the batch that contains the log start offset. As in
	// Kafka, it replaces the first offset of an open transaction that started below that.
	unstableFloor int64
	txnEnd        int64 // see History
}

// open registers the snapshots and transaction indexes among names, and removes orphaned ones.
// resumed is the snapshot from which a recovery started, or -1.
func (s *producerState) open(names []string, resumed int64) error {
	s.txns = &txnIndex{storage: s.storage, snapshots: &s.snapshots}
	s.unstableFloor = s.log.Start()
	return errors.Join(s.snapshots.removeOrphans(names, resumed), s.txns.adopt(names))
}

// install makes table the state at the log end offset.
func (s *producerState) install(table *idempotence.Table, highWatermark int64) error {
	if end := s.log.End(); highWatermark < end {
		// A snapshot may include markers that a truncation can still remove. If an abort's index
		// entry vanished below the last stable offset, its records would be read as committed.
		aborted, err := s.txns.collect(nil, highWatermark, end)
		if err != nil {
			return err
		}
		for _, a := range aborted {
			table.AddUnreplicated(a.First, a.Last)
		}
	}
	if first := table.FirstUnstable(highWatermark); first >= 0 && first < s.log.Start() {
		if err := s.findUnstableFloor(); err != nil {
			return err
		}
	}
	table.StartJournal(s.log.End())
	s.table = table
	s.txnEnd = s.log.End()
	s.loaded.Store(true)
	return nil
}

// findUnstableFloor updates unstableFloor. It is the log start offset if no batch contains that.
func (s *producerState) findUnstableFloor() error {
	s.unstableFloor = s.log.Start()
	for b, err := range s.log.Batches(s.unstableFloor) {
		if err == nil {
			s.unstableFloor = min(s.unstableFloor, b.Header().BaseOffset)
		}
		return err
	}
	return nil
}

// lastStable returns the last stable offset for o. It cannot advance until the table is loaded.
func (s *producerState) lastStable(o *Offsets) int64 {
	if s.table == nil {
		return min(o.LSO, o.HW)
	}
	first := s.table.FirstUnstable(o.HW)
	if first >= 0 && first < o.Start {
		first = s.unstableFloor
	}
	return controlmarkers.LastStable(first, o.HW)
}

// check checks the epoch, sequence number and transaction of a batch before it is appended.
func (s *producerState) check(op *appendOp) (idempotence.Verdict, error) {
	h := &op.header
	if h.ProducerID < 0 {
		return idempotence.Verdict{}, nil
	}
	if op.isMarker {
		return idempotence.Verdict{}, s.table.CheckMarker(h.ProducerID, h.ProducerEpoch,
			op.marker.CoordinatorEpoch, op.req.TransactionVersion)
	}
	return s.table.Check(h, idempotence.Check{
		Origin: idempotence.Origin(op.req.Origin), Guard: op.req.Guard, Trimmed: s.log.Start() > 0,
		Unverified: s.env.skipVerification.Load(), MaxProducers: s.env.maxProducerIDs.Load(),
	})
}

// apply applies a batch that was appended to a segment. On a full disk the index entry of an abort
// stays in memory until a later flush; recovery can derive it from the log.
func (s *producerState) apply(op *appendOp, segment int64) error {
	if op.header.ProducerID < 0 {
		return nil
	}
	if op.header.Transactional() {
		s.txnEnd = op.header.LastOffset() + 1
	}
	now := op.req.Now.UnixMilli()
	if !op.isMarker {
		s.table.Apply(&op.header, now)
		return nil
	}
	ended, ok := s.table.ApplyMarker(&op.header, op.marker, now)
	if !ok || ended.Commit {
		return nil
	}
	if err := s.txns.add(segment, ended.Aborted); !isNoSpace(err) {
		return err
	}
	return nil
}

// loadProducers loads the producer state on first use.
func (p *Partition) loadProducers() error {
	if p.producers.loaded.Load() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.loadProducersLocked()
}

// loadProducersLocked reads the newest snapshot and replays the batches after it, once. After a
// clean shutdown there is little or nothing to replay.
func (p *Partition) loadProducersLocked() error {
	if p.producers.table != nil {
		return nil
	}
	if err := p.Err(); err != nil {
		return err
	}
	table := idempotence.New()
	err := p.producers.snapshots.restore(table, p.log.End())
	if err == nil {
		err = p.producers.txns.repairInvalid()
	}
	if err == nil {
		err = p.setProducersLocked(table)
	}
	if err != nil {
		return p.fail(fmt.Errorf("load producers: %w", err))
	}
	return nil
}

// setProducersLocked installs the loaded producer state and publishes the last stable offset.
func (p *Partition) setProducersLocked(table *idempotence.Table) error {
	if err := p.producers.install(table, p.view.highWatermark()); err != nil {
		return err
	}
	p.publishLocked()
	return nil
}

func replayBatch(
	table *idempotence.Table, b protocol.Batch, h *protocol.BatchHeader, now int64,
	onEnd func(idempotence.Ended) error,
) error {
	if h.ProducerID < 0 {
		return nil
	}
	if !h.Control() {
		table.Apply(h, now)
		return nil
	}
	if h.NumRecords == 0 {
		table.ApplyEmptiedMarker(h, now)
		return nil
	}
	m, ok, err := controlmarkers.Decode(b)
	if err != nil {
		return fmt.Errorf("control batch at %d: %w", h.BaseOffset, err)
	}
	if !ok {
		return nil
	}
	if e, ok := table.ApplyMarker(h, m, now); ok && onEnd != nil {
		return onEnd(e)
	}
	return nil
}

// addAbortedTo returns a callback for replayBatch that adds aborted transactions to an index.
func addAbortedTo(index *controlmarkers.Index) func(idempotence.Ended) error {
	return func(e idempotence.Ended) (err error) {
		if !e.Commit {
			*index, err = index.Add(e.Aborted)
		}
		return err
	}
}

// Producers returns the state of each active producer, in no particular order. It does not require
// leadership.
func (p *Partition) Producers() (list []ProducerState, err error) {
	defer p.failOnPanic(&err)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.Err(); err != nil {
		return nil, err
	}
	if err := p.loadProducersLocked(); err != nil {
		return nil, err
	}
	for e := range p.producers.table.Entries() {
		list = append(list, ProducerState{
			ProducerID:       e.ProducerID,
			Epoch:            e.Epoch,
			LastSequence:     e.LastSequence,
			LastTimestamp:    e.Timestamp,
			CoordinatorEpoch: e.CoordinatorEpoch,
			TxnStartOffset:   e.TxnFirstOffset,
		})
	}
	return list, nil
}

// OpenTransactions returns the number of open transactions and the age of the oldest. After a
// restart, the age counts from the producer's last append.
func (p *Partition) OpenTransactions(now time.Time) (count int, oldest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.producers.table == nil {
		return 0, 0
	}
	count, began := p.producers.table.Open()
	if count > 0 {
		oldest = max(0, now.Sub(time.UnixMilli(began)))
	}
	return count, oldest
}

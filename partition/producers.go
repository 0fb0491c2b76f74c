package partition

import (
	"fmt"
	"time"

	"oncelog/controlmarkers"
	"oncelog/idempotence"
	"oncelog/log"
	"oncelog/protocol"
)

// loadProducers loads the producer state on first use.
func (p *Partition) loadProducers() error {
	if p.producersLoaded.Load() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.loadProducersLocked()
}

// loadProducersLocked reads the newest snapshot and replays the batches after it, once. After a
// clean shutdown there is little or nothing to replay.
func (p *Partition) loadProducersLocked() error {
	if p.mu.producers != nil {
		return nil
	}
	if err := p.Err(); err != nil {
		return err
	}
	table := idempotence.New()
	err := p.snapshots.restore(table, p.log.End())
	if err == nil {
		err = p.txns.repairInvalid()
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
func (p *Partition) setProducersLocked(table *idempotence.Table) (err error) {
	highWatermark := p.view.highWatermark()
	if end := p.log.End(); highWatermark < end {
		// A snapshot may include markers that a truncation can still remove. If an abort's index
		// entry vanished below the last stable offset, its records would be read as committed.
		aborted, err := p.txns.collect(nil, highWatermark, end)
		if err != nil {
			return err
		}
		for _, a := range aborted {
			table.AddUnreplicated(a.First, a.Last)
		}
	}
	if first := table.FirstUnstable(highWatermark); first >= 0 && first < p.log.Start() {
		if p.mu.unstableFloor, err = firstBatchBase(p.log); err != nil {
			return err
		}
	}
	table.StartJournal(p.log.End())
	p.mu.producers = table
	p.producersLoaded.Store(true)
	p.publishLocked()
	return nil
}

// firstBatchBase returns the base offset of the batch that contains the log start offset, or the
// log start offset if no batch does.
func firstBatchBase(l *log.Log) (int64, error) {
	start := l.Start()
	for b, err := range l.Batches(start) {
		if err != nil {
			return start, err
		}
		return min(start, b.Header().BaseOffset), nil
	}
	return start, nil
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
	for e := range p.mu.producers.Entries() {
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
	if p.mu.producers == nil {
		return 0, 0
	}
	count, began := p.mu.producers.Open()
	if count > 0 {
		oldest = max(0, now.Sub(time.UnixMilli(began)))
	}
	return count, oldest
}

package partition

import (
	"errors"
	"io"
	"log/slog"
	"time"

	"oncelog/controlmarkers"
)

// scheduleRepair schedules a rebuild of the indexes in which reads have found invalid entries.
func (p *Partition) scheduleRepair() {
	if p.repairScheduled.CompareAndSwap(false, true) {
		p.env.scheduler.After(0, func(time.Time) { p.repairIndexes() })
	}
}

func (p *Partition) repairIndexes() {
	var err error
	defer p.failOnPanic(&err)
	p.repairScheduled.Store(false)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Err() != nil {
		return
	}
	bases, err := p.log.RepairIndexes()
	for _, base := range bases {
		p.logger().Warn("rebuilt index", "segment", base, "cause", "index does not match the log")
	}
	if err != nil {
		_ = p.storageErrorLocked(err)
	}
}

// collectAborted is like txnIndex.collect, but rebuilds unreadable index files. It also retries if
// a truncation shortened a file during the search.
func (p *Partition) collectAborted(
	dst []controlmarkers.Aborted, from, to int64,
) ([]controlmarkers.Aborted, error) {
	found, err := p.producers.txns.collect(dst, from, to)
	if !errors.Is(err, controlmarkers.ErrIndex) && !errors.Is(err, io.EOF) {
		return found, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.Err(); err != nil {
		return nil, err
	}
	bad, err := p.producers.txns.unreadable()
	if err == nil {
		err = p.producers.txns.repair(slog.LevelWarn, bad...)
	}
	if err != nil {
		return nil, err
	}
	return p.producers.txns.collect(dst[:0], from, to)
}

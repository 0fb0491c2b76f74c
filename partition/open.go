package partition

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"oncelog/log"
	"oncelog/logdir"
)

// openWithManifest opens the partition and checks it against the manifest, if there is one. It
// writes a damage report if records are lost.
func (p *Partition) openWithManifest(
	r log.Recovery, manifest *shutdownManifest, highWatermark int64, aborts map[int64]int,
	task *loadTask, now time.Time,
) error {
	if manifest == nil {
		return p.open(r, highWatermark, aborts, task, now)
	}
	r.Segments = manifest.segments
	err := p.open(r, highWatermark, manifest.aborted, task, now)
	if errors.Is(err, log.ErrLost) {
		return recordDamage(p.env.fsys, p.dir, err)
	}
	return err
}

// open opens the log and its derived state. It rebuilds the producer state immediately after a
// crash, and otherwise leaves it to be loaded on first use. aborts is txnIndex.mu.durable.
func (p *Partition) open(
	r log.Recovery, highWatermark int64, aborts map[int64]int, task *loadTask, now time.Time,
) (err error) {
	opened := false
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v", v)
		}
		if !opened {
			p.log = nil
		}
	}()
	p.mu.Lock()
	defer p.mu.Unlock()
	rec := newRecovery(&p.producers, r.RecoveryPoint)
	r.Replay = rec
	rec.task = task
	l, report, err := log.Open(p.env.fsys, p.dir, p.logOptions(), r, now)
	if err != nil {
		return err
	}
	p.log = l
	opened = true
	p.logOpenReport(report, r, highWatermark)
	p.openedEmpty.Store(l.Start() > 0 && l.Start() == l.End())
	task.opened(report)
	for _, removed := range report.Removed {
		p.unlinkLater(removed)
	}
	if err := p.openDerivedState(report, rec); err != nil {
		return err
	}
	p.producers.txns.mu.durable = aborts
	if !r.Clean {
		from := max(l.Start(), min(l.RecoveryPoint(), l.End()))
		p.mu.replayBytes, err = l.Distance(from, l.End())
		if err != nil {
			return err
		}
	}
	p.view.offsets.HW = min(max(highWatermark, l.Start()), l.End())
	p.mu.following.loadedEnd = l.End()
	p.publishLocked()
	if l.End() == 0 {
		p.producers.table = nil         // of an unfinished recovery; loaded on first use
		return p.producers.txns.drop(0) // a crash may have kept the index of removed records
	}
	if base, ok := recoveredFrom(report); ok && rec.base < 0 {
		// The log needed recovery despite a clean shutdown. Make finish replay it.
		rec.base = base
		rec.from = math.MaxInt64
	}
	if rec.base < 0 {
		return nil
	}
	_, compacted := p.cleaning.checkpoint()
	if err := rec.finish(&p.epochs, compacted); err != nil {
		return err
	}
	return p.setProducersLocked(rec.table)
}

// openDerivedState opens the snapshots, the transaction index and the leader epochs, and removes
// orphaned files.
func (p *Partition) openDerivedState(r log.Report, rec *recovery) error {
	resumed := rec.from
	if rec.base < 0 { // no recovery has listed the snapshots
		p.producers.snapshots.offsets = offsetsOf(r.Others, log.ExtSnapshot)
		resumed = -1
	}
	p.mu.dir = dirState{change: p.env.dirSync.changed(), created: true, durable: p.log.End() > 0}
	p.mirror.noteReplacements(r.Others)
	if slices.Contains(r.Others, logdir.TrimmedFile) {
		p.loadTrimmed()
	}
	cleaned, _ := p.cleaning.checkpoint()
	return errors.Join(
		p.horizon.Load(slices.Contains(r.Others, logdir.HorizonFile), min(cleaned, p.log.End())),
		p.producers.open(r.Others, resumed),
		p.epochs.load(),
	)
}

// logOpenReport logs the outcome of opening a log. The ordinary effects of a killed process are
// logged at debug level; damage and the loss of checkpointed offsets at higher levels.
func (f *storage) logOpenReport(r log.Report, known log.Recovery, highWatermark int64) {
	logger := f.logger()
	for _, x := range r.Rebuilt {
		logger.Warn("rebuilt index", "segment", x.Base, "cause", x.Cause)
	}
	if n := len(r.Scanned) - len(r.Rebuilt); n > 0 && f.log.End() > 0 {
		logger.Debug("recovered segments", "segments", n, "end", f.log.End())
	}
	reached := max(known.RecoveryPoint, highWatermark)
	incomplete := errors.New("incomplete batch")
	switch c := r.Cut; {
	case c != nil && len(c.Kept) > 0:
		logger.Error("truncated the log and saved the intact batches after the damage",
			"offset", c.Offset, "cause", cmp.Or(c.Cause, incomplete), "records", c.Records,
			"batches", c.Batches,
			"files", c.Kept, "dir", f.dir)
	case c != nil && c.Cause == nil && !known.Clean && c.Offset >= reached:
		logger.Debug("truncated the log", "offset", c.Offset, "bytes", c.Bytes)
	case c != nil:
		logger.Warn("truncated the log",
			"offset", c.Offset, "bytes", c.Bytes, "cause", cmp.Or(c.Cause, incomplete))
	case f.log.End() < reached:
		logger.Warn("records are lost: the log ends below its checkpoint",
			"end", f.log.End(), "checkpoint", reached)
	}
	if r.Reset {
		logger.Warn("reset the log because it ended below its start offset", "start", f.log.Start())
	}
	if len(r.Removed) > 0 {
		logger.Warn("removed segments", "segments", len(r.Removed), "end", f.log.End())
	}
}

// recoveredFrom returns the base offset of the first segment that was scanned for recovery, not
// just to rebuild its indexes. It reports false if there is none.
func recoveredFrom(r log.Report) (base int64, ok bool) {
	for _, scanned := range r.Scanned {
		rebuilt := func(x log.Rebuilt) bool { return x.Base == scanned }
		if !slices.ContainsFunc(r.Rebuilt, rebuilt) && (!ok || scanned < base) {
			base = scanned
			ok = true
		}
	}
	return base, ok
}

// close syncs and closes the partition. It reports false if the next start must recover it.
func (p *Partition) close() (clean bool, err error) { return p.closeWith(errClosed) }

// closeWith is like close. The partition's users get the error cause.
func (p *Partition) closeWith(cause error) (clean bool, err error) {
	defer p.failOnPanic(&err)
	p.mu.Lock()
	usable := p.view.close(cause)
	if p.log == nil || !usable {
		p.mu.Unlock()
		return false, nil
	}
	if p.producers.table != nil {
		if err := p.producers.txns.flush(); err != nil {
			p.mu.Unlock()
			return false, err
		}
		p.producers.snapshots.writeAtShutdown(p.producers.table)
	}
	end := p.log.End()
	p.mu.Unlock()
	err = p.epochs.save(end)
	if err == nil {
		err = p.log.Close() // syncs the log
	} else {
		p.log.Abandon() // the recovery point must not pass the unsaved epochs
	}
	if err != nil {
		return false, fmt.Errorf("close %s: %w", p.key, err)
	}
	return true, nil
}

package partition

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/log"
)

// maxConcurrentSyncs is the number of partitions of a log directory that sync at the same time.
// Concurrent fsyncs share journal commits and fill the disk's queue.
const maxConcurrentSyncs = 32

// The states of a partition's background sync.
const (
	syncIdle    = iota
	syncQueued  // the sync has not read the log end offset yet
	syncRunning // the sync may have read it
	syncAgain   // running, and another sync has been requested since
)

// A syncScheduler decides when a partition is synced. It implements group commit: it merges
// requests so that at most one sync is queued or running. It is safe for concurrent use.
type syncScheduler struct {
	*storage
	sync func(advance bool) error // logs its error

	state       atomic.Int32
	advanceNext atomic.Bool // the next sync also advances the recovery point
	timerSet    atomic.Bool // a flush.ms sync is scheduled
	flushMark   int64       // log end when flush.messages was last reached; guarded by Partition.mu
}

// request schedules a background sync. All requests made before it starts share it.
func (s *syncScheduler) request() {
	for {
		switch s.state.Load() {
		case syncIdle:
			if s.state.CompareAndSwap(syncIdle, syncQueued) {
				s.env.syncPool.Add(s.run)
				return
			}
		case syncRunning:
			if s.state.CompareAndSwap(syncRunning, syncAgain) {
				return
			}
		default:
			return
		}
	}
}

// run performs one sync, and queues another if that was requested in the meantime.
func (s *syncScheduler) run() {
	s.state.Store(syncRunning)
	began := time.Now()
	advance := s.advanceNext.Swap(false)
	_ = s.sync(advance)
	if s.env.observeFlush != nil && !advance && syncsEveryAppend(s.cfg.Load()) {
		s.env.observeFlush(time.Since(began))
	}
	if !s.state.CompareAndSwap(syncRunning, syncIdle) {
		s.state.Store(syncQueued)
		s.env.syncPool.Add(s.run)
	}
}

// runOrRequest syncs on the calling goroutine if inline is set and no sync is pending, which saves
// two goroutine handoffs. Otherwise it requests a background sync. It reports whether it synced.
func (s *syncScheduler) runOrRequest(inline bool) (done bool) {
	if inline && s.state.CompareAndSwap(syncIdle, syncRunning) {
		s.run()
		return true
	}
	s.request()
	return false
}

// afterChange schedules the checkpoints and the flush.ms sync that follow a change of the log.
func (s *syncScheduler) afterChange() {
	s.env.scheduleCheckpoints()
	if ms := s.cfg.Load().FlushMs; ms != math.MaxInt64 && s.timerSet.CompareAndSwap(false, true) {
		s.env.scheduler.After(millis(ms), func(time.Time) {
			s.timerSet.Store(false)
			s.request()
		})
	}
}

// flushTargetLocked applies flush.messages to the append of [before, end). It returns the offset
// that must be durable before the acknowledgement, or 0. As in Kafka, only the append that reaches
// the count waits.
func (s *syncScheduler) flushTargetLocked(before, end int64) int64 {
	count := s.cfg.Load().FlushMessages
	if count == math.MaxInt64 || end-max(s.log.Durable(), min(s.flushMark, before)) < count {
		return 0
	}
	s.flushMark = end
	return end
}

// requestForBacklog requests a sync if the high watermark is waiting for records that were
// recovered or were appended under other settings.
func (s *syncScheduler) requestForBacklog() {
	if syncsEveryAppend(s.cfg.Load()) && s.log.Durable() < s.log.End() {
		s.request()
	}
}

// syncsEveryAppend reports whether records must be durable before they are committed.
func syncsEveryAppend(cfg *config.Topic) bool { return cfg.FlushMessages <= 1 }

// committable returns the highest offset that the high watermark may reach on this replica.
func committable(l *log.Log, cfg *config.Topic) int64 {
	if syncsEveryAppend(cfg) {
		return min(l.Durable(), l.End())
	}
	return l.End()
}

// Sync makes all appended records durable and moves the recovery point. On a full disk, the
// recovery point stays and the next sync retries writing the derived state. Any other error takes
// the partition offline.
func (p *Partition) Sync() error { return p.sync(false) }

// IsSynced reports whether the whole log is durable. One that could not be opened is not.
func (p *Partition) IsSynced() bool { return p.log != nil && p.log.Durable() >= p.log.End() }

// RequestSync starts a background sync unless the log is durable. The result reports whether the
// records that the log has now are durable, or are gone.
func (p *Partition) RequestSync() (done func() bool) {
	if p.Err() != nil || p.IsSynced() {
		return func() bool { return true }
	}
	end := p.log.End()
	p.syncs.request()
	return func() bool { return p.Err() != nil || p.log.Durable() >= min(end, p.log.End()) }
}

// sync implements Sync. If advance is set, it also syncs the active segment's indexes and a
// producer snapshot, so that recovery can start at the current log end offset.
func (p *Partition) sync(advance bool) (err error) {
	defer p.failOnPanic(&err)
	p.syncMu.Lock()
	defer p.syncMu.Unlock()
	if err := p.Err(); err != nil {
		return err
	}
	p.mu.Lock()
	end := p.log.End()
	replayBytes := p.mu.replayBytes
	err = p.producers.txns.flush()
	written := false
	if err == nil && advance {
		written, err = p.prepareAdvanceLocked(end)
	}
	p.mu.Unlock()
	if err == nil {
		err = p.epochs.save(end)
	}
	full := isNoSpace(err)
	switch {
	case err == nil && advance:
		err = p.log.AdvanceRecoveryPoint(end, written)
	case err == nil:
		err = p.log.Sync(end)
	case full:
		err = errors.Join(err, p.log.Flush(end))
		full = p.log.Failed() == nil
	}
	if err != nil && !full {
		return p.fail(err)
	}
	p.mu.Lock()
	p.publishLocked()
	if full && advance {
		p.mu.replayBytes += replayBytes
	}
	p.mu.Unlock()
	if full {
		return fmt.Errorf("%w: %w", kerr.KafkaStorageError, err)
	}
	return nil
}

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

// syncState implements group commit for one partition: it merges sync requests so that at most one
// sync is queued or running. It is safe for concurrent use.
type syncState struct {
	state       atomic.Int32
	advanceNext atomic.Bool // the next sync also advances the recovery point
}

// request records a sync request and reports whether the caller must queue a sync.
func (s *syncState) request() bool {
	for {
		switch s.state.Load() {
		case syncIdle:
			if s.state.CompareAndSwap(syncIdle, syncQueued) {
				return true
			}
		case syncRunning:
			if s.state.CompareAndSwap(syncRunning, syncAgain) {
				return false
			}
		default:
			return false
		}
	}
}

// tryAcquire reports whether no sync was pending. If so, the caller must run one.
func (s *syncState) tryAcquire() bool { return s.state.CompareAndSwap(syncIdle, syncRunning) }

// start marks the sync as running and reports whether it must advance the recovery point.
func (s *syncState) start() (advance bool) {
	s.state.Store(syncRunning)
	return s.advanceNext.Swap(false)
}

// finish ends the running sync and reports whether the caller must queue another.
func (s *syncState) finish() (again bool) {
	if s.state.CompareAndSwap(syncRunning, syncIdle) {
		return false
	}
	s.state.Store(syncQueued)
	return true
}

// requestSync schedules a background sync. All requests made before it starts share it.
func (p *Partition) requestSync() {
	if p.syncState.request() {
		p.env.syncPool.Add(p.runSync)
	}
}

func (p *Partition) runSync() {
	began, advance := time.Now(), p.syncState.start()
	_ = p.sync(advance) // sync logs its error
	if p.env.observeFlush != nil && !advance && syncsEveryAppend(p.cfg.Load()) {
		p.env.observeFlush(time.Since(began))
	}
	if p.syncState.finish() {
		p.env.syncPool.Add(p.runSync)
	}
}

// syncAppended syncs on the calling goroutine if inline is set and no sync is pending, which saves
// two goroutine handoffs. Otherwise it requests a background sync. It reports whether it synced.
func (p *Partition) syncAppended(inline bool) (done bool) {
	if inline && p.syncState.tryAcquire() {
		p.runSync()
		return true
	}
	p.requestSync()
	return false
}

// flushTargetLocked applies flush.messages to the append of [before, end). It returns the offset
// that must be durable before the acknowledgement, or 0. As in Kafka, only the append that reaches
// the count waits.
func (p *Partition) flushTargetLocked(before, end int64, cfg *config.Topic) int64 {
	if cfg.FlushMessages == math.MaxInt64 ||
		end-max(p.log.Durable(), min(p.mu.flushMark, before)) < cfg.FlushMessages {
		return 0
	}
	p.mu.flushMark = end
	return end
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

// syncBacklogLocked requests a sync if the high watermark is waiting for records that were
// recovered or were appended under other settings.
func (p *Partition) syncBacklogLocked() {
	if syncsEveryAppend(p.cfg.Load()) && p.log.Durable() < p.log.End() {
		p.requestSync()
	}
}

// Sync makes all appended records durable and moves the recovery point. On a full disk, the
// recovery point stays and the next sync retries writing the derived state. Any other error takes
// the partition offline.
func (p *Partition) Sync() error { return p.sync(false) }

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
	end, replayBytes, err := p.log.End(), p.mu.replayBytes, p.txns.flush()
	written := false
	if err == nil && advance {
		written, err = p.prepareAdvanceLocked(end)
	}
	p.mu.Unlock()
	if err == nil {
		err = p.epochs.save(p.files(), end)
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

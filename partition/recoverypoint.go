package partition

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"oncelog/partition/internal/background"
)

// A recoveryPointFlusher keeps the data that a recovery of one log directory would replay within
// log.recovery.max.bytes. It divides that limit into four quarters:
//
//  1. A round advances the recovery points of the partitions with the most data to replay, until
//     one quarter remains, and checkpoints them.
//  2. The next round starts when a second quarter has been appended.
//  3. Clients block once they have appended a third quarter during the round.
//  4. The last quarter is slack for appends in flight and for coordinators, which never block.
type recoveryPointFlusher struct {
	limit    atomic.Int64 // log.recovery.max.bytes
	appended atomic.Int64 // bytes since the directory was opened
	began    atomic.Int64 // appended, when the last round began
	alarm    atomic.Pointer[alarm]
	running  atomic.Bool // a round is queued or running
	rounds   background.Pool
	round    func()

	mu      sync.Mutex
	changed sync.Cond // signaled when a round starts or ends; uses mu
}

func newRecoveryPointFlusher() *recoveryPointFlusher {
	f := &recoveryPointFlusher{rounds: background.Pool{Limit: 1}}
	f.changed.L = &f.mu
	return f
}

func (f *recoveryPointFlusher) quarter() int64 { return max(f.limit.Load()/4, 1) }

// add counts appended bytes and starts a round if one is due.
func (f *recoveryPointFlusher) add(bytes int64) {
	n := f.appended.Add(bytes)
	if n-f.began.Load() >= f.quarter() {
		f.trigger()
	}
	if a := f.alarm.Load(); a != nil && n >= a.at && f.alarm.CompareAndSwap(a, nil) {
		a.ring()
	}
}

// admit applies back-pressure: it blocks while the disk is too far behind.
func (f *recoveryPointFlusher) admit() {
	if !f.overloaded() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.overloaded() {
		f.changed.Wait()
	}
}

func (f *recoveryPointFlusher) overloaded() bool {
	return f.running.Load() && f.appended.Load()-f.began.Load() >= f.quarter()
}

// trigger starts a round unless one is queued or running.
func (f *recoveryPointFlusher) trigger() {
	if f.running.Load() || f.running.Swap(true) {
		return
	}
	f.rounds.Add(func() {
		f.update(func() { f.began.Store(f.appended.Load()) })
		f.round()
		f.update(func() { f.running.Store(false) })
		f.add(0) // appends during this round may have made the next one due
	})
}

// close waits for the running round, prevents further ones and unblocks all callers of admit.
func (f *recoveryPointFlusher) close() {
	f.rounds.Close()
	f.update(func() { f.limit.Store(math.MaxInt64) })
}

// update calls do with mu held and wakes the callers of admit.
func (f *recoveryPointFlusher) update(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
	f.changed.Broadcast()
}

// advanceRecoveryPoints runs one round of the recoveryPointFlusher.
func (s *LogDir) advanceRecoveryPoints() {
	type lag struct {
		p      *Partition
		behind int64
	}
	var lags []lag
	remaining := int64(0)
	for p := range s.All() {
		p.mu.Lock()
		behind := p.mu.replayBytes
		p.mu.Unlock()
		if behind > 0 && p.Err() == nil {
			lags = append(lags, lag{p, behind})
			remaining += behind
		}
	}
	slices.SortFunc(lags, func(a, b lag) int { return cmp.Compare(b.behind, a.behind) })
	n := 0
	for ; n < len(lags) && remaining > s.env.flusher.quarter(); n++ {
		remaining -= lags[n].behind
	}
	if n == 0 {
		return
	}
	for range 2 { // the second pass covers appends during the first
		for _, l := range lags[:n] {
			l.p.writeOut()
		}
	}
	// sync logs its error.
	background.ForEach(slices.Values(lags[:n]), maxConcurrentSyncs,
		func(l lag) { _ = l.p.sync(true) })
	s.env.recoveryCheckpoint.Do()
}

// writeOut writes most of the unsynced data to disk without blocking appends, so that the next
// fsync is short. An error takes the partition offline.
func (p *Partition) writeOut() {
	var err error
	defer p.failOnPanic(&err)
	p.syncMu.Lock()
	defer p.syncMu.Unlock()
	if p.Err() != nil {
		return
	}
	err = p.log.WriteOut()
	if err != nil {
		_ = p.fail(err) // fail logs the error
	}
}

// prepareAdvanceLocked writes the indexes and the producer snapshot that a recovery needs to start
// at end. The caller passes written to Log.AdvanceRecoveryPoint.
func (p *Partition) prepareAdvanceLocked(end int64) (written bool, err error) {
	if err := p.loadProducersLocked(); err != nil {
		return false, err
	}
	written, err = p.log.WriteIndexes()
	if err != nil {
		return written, err
	}
	p.mu.replayBytes = 0
	return written, p.producers.snapshots.writeMidSegment(p.producers.table, end)
}

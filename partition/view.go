package partition

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// view is the state of a partition that readers see, with the goroutines waiting for it to change.
// Its lock is acquired after Partition.mu and held only briefly.
type view struct {
	sync.Mutex
	offsets Offsets

	durable    int64 // the log is durable below this offset
	err        error // set once, when the partition goes offline or is deleted or closed
	leading    bool
	epochStart int64 // log end offset at the start of the current epoch
	termStart  int32 // first leader epoch of the current term
	previous   term  // the last term that ended
	replicas   replicaSet

	watchers []watcher
	waiters  []*offsetWaiter
	spare    []*offsetWaiter
	moved    chan struct{} // closed when the high watermark moves; created on demand
}

// A watcher is a Waiter that Watch or WatchCommitted has registered.
type watcher struct {
	waiter Waiter
	logEnd bool // the watcher also needs the changes that consumers cannot see
}

func (v *view) highWatermark() int64 {
	v.Lock()
	defer v.Unlock()
	return v.offsets.HW
}

// announceLocked records the durable offset, and wakes the followers, watchers and waiters that are
// affected by the change from before.
func (v *view) announceLocked(before Offsets, durable int64, lazy bool) {
	o := &v.offsets
	synced := durable != v.durable
	v.durable = durable
	if *o != before {
		v.replicas.notify(o.End != before.End && !lazy)
		before.End = o.End
		if *o == before {
			v.wakeLogEndLocked()
		} else {
			v.wakeLocked(o.HW != before.HW)
		}
	}
	if synced || o.HW != before.HW {
		v.releaseLocked()
	}
}

// wakeLocked notifies the watchers without blocking.
func (v *view) wakeLocked(highWatermarkMoved bool) {
	for _, w := range v.watchers {
		w.waiter.Notify()
	}
	if highWatermarkMoved && v.moved != nil {
		close(v.moved)
		v.moved = nil
	}
}

// wakeLogEndLocked notifies the watchers of a change that consumers cannot see.
func (v *view) wakeLogEndLocked() {
	for _, w := range v.watchers {
		if w.logEnd {
			w.waiter.Notify()
		}
	}
}

func (v *view) lead(a *Assignment, self int32, end int64, now time.Time) {
	v.Lock()
	defer v.Unlock()
	switch {
	case v.err != nil:
		return
	case !v.leading:
		v.termStart = a.LeaderEpoch
		fallthrough
	case a.LeaderEpoch > v.offsets.LeaderEpoch:
		v.epochStart = end
		v.replicas.reset(self)
	case a.PartitionEpoch >= 0 && a.PartitionEpoch <= v.replicas.partitionEpoch:
		return
	}
	v.leading = true
	v.offsets.LeaderEpoch = a.LeaderEpoch
	v.replicas.assign(a, now)
	v.replicas.commit(a.PartitionEpoch, a.ISR)
	v.wakeLocked(false)
}

// endTermLocked ends leadership, if any, and wakes all watchers and waiters.
func (v *view) endTermLocked() {
	if v.leading {
		v.previous, _ = v.termLocked(v.offsets.LeaderEpoch)
		v.leading = false
		v.replicas.reset(v.replicas.self)
	}
	v.wakeLocked(true)
	v.releaseLocked()
}

func (v *view) resign(epoch int32) {
	v.Lock()
	defer v.Unlock()
	if v.leading && v.offsets.LeaderEpoch <= epoch {
		v.endTermLocked()
	}
}

func (v *view) follow(epoch int32) error {
	v.Lock()
	defer v.Unlock()
	switch {
	case v.err != nil:
		return v.err
	case epoch < v.offsets.LeaderEpoch:
		return fmt.Errorf("epoch %d, have %d: %w",
			epoch, v.offsets.LeaderEpoch, kerr.FencedLeaderEpoch)
	case epoch == v.offsets.LeaderEpoch && !v.leading:
		return nil
	}
	v.endTermLocked()
	v.offsets.LeaderEpoch = epoch
	return nil
}

// close fails all current and future calls with err. It reports false if the view was already
// closed.
func (v *view) close(err error) bool {
	v.Lock()
	defer v.Unlock()
	if v.err != nil {
		return false
	}
	v.err = err
	v.endTermLocked()
	return true
}

func (v *view) notLeadingLocked() error {
	if v.err == nil && !v.leading {
		return kerr.NotLeaderForPartition
	}
	return v.err
}

// checkLeader returns the offsets, and an error unless this node leads at the given epoch (-1 for
// any).
func (v *view) checkLeader(epoch int32) (Offsets, error) {
	v.Lock()
	defer v.Unlock()
	err := v.notLeadingLocked()
	if err == nil && epoch >= 0 && epoch != v.offsets.LeaderEpoch {
		err = fmt.Errorf("leader epoch is %d, expected %d: %w",
			v.offsets.LeaderEpoch, epoch, kerr.NotLeaderForPartition)
	}
	return v.offsets, err
}

// checkInSync enforces min.insync.replicas before an append with acks=-1.
func (v *view) checkInSync(minInsyncReplicas int32) error {
	v.Lock()
	defer v.Unlock()
	if isr, need := v.replicas.isr, v.replicas.minISR(minInsyncReplicas); isr < need {
		return fmt.Errorf("%d replicas in sync, %d needed: %w", isr, need, kerr.NotEnoughReplicas)
	}
	return nil
}

// checkRead returns the offsets for a read. It checks the reader's leader epoch if checkEpoch is
// set, and requires leadership unless anyReplica is set.
func (v *view) checkRead(
	epoch int32, checkEpoch, anyReplica bool,
) (o Offsets, epochStart int64, err error) {
	v.Lock()
	defer v.Unlock()
	o = v.offsets
	epochStart = v.epochStart
	switch {
	case v.err != nil:
		err = v.err
	case checkEpoch && epoch > o.LeaderEpoch:
		err = fmt.Errorf("epoch %d, have %d: %w", epoch, o.LeaderEpoch, kerr.UnknownLeaderEpoch)
	case checkEpoch && epoch < o.LeaderEpoch:
		err = fmt.Errorf("epoch %d, have %d: %w", epoch, o.LeaderEpoch, kerr.FencedLeaderEpoch)
	case !v.leading && !anyReplica:
		err = kerr.NotLeaderForPartition
	}
	return o, epochStart, err
}

// Watch notifies w of every change to the offsets, leadership or error, until Unwatch. Callers must
// check the partition after Watch, because earlier changes send no notification.
func (p *Partition) Watch(w Waiter) { p.view.watch(watcher{w, true}) }

// WatchCommitted is like Watch, but omits the changes that only move the log end offset.
func (p *Partition) WatchCommitted(w Waiter) { p.view.watch(watcher{w, false}) }

func (v *view) watch(w watcher) {
	v.Lock()
	defer v.Unlock()
	v.watchers = append(v.watchers, w)
}

// Unwatch undoes Watch. It keeps the list's capacity for the next long poll.
func (p *Partition) Unwatch(w Waiter) {
	p.view.Lock()
	defer p.view.Unlock()
	i := slices.IndexFunc(p.view.watchers, func(o watcher) bool { return o.waiter == w })
	if i >= 0 {
		last := len(p.view.watchers) - 1
		p.view.watchers[i] = p.view.watchers[last]
		p.view.watchers[last] = watcher{}
		p.view.watchers = p.view.watchers[:last]
	}
}

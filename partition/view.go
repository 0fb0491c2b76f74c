package partition

import (
	"context"
	"fmt"
	"slices"
	"sync"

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
	replicas   int   // number of assigned replicas
	isr        int   // number of in-sync replicas
	soleInSync bool  // this node is the only in-sync replica

	watchers []Waiter
	waiters  []offsetWaiter
	moved    chan struct{} // closed when the high watermark moves; created on demand
}

// offsetWaiter is one blocked call to AwaitHW or AwaitDurable.
type offsetWaiter struct {
	waitTarget
	done chan struct{}
}

// waitTarget is an offset that the high watermark or, if durable is set, the durable offset must
// reach.
type waitTarget struct {
	offset  int64
	durable bool
}

func (v *view) highWatermark() int64 {
	v.Lock()
	defer v.Unlock()
	return v.offsets.HW
}

func (v *view) reachedLocked(a waitTarget) bool {
	if a.durable {
		return a.offset <= v.durable
	}
	return a.offset <= v.offsets.HW
}

// wakeLocked notifies the watchers without blocking.
func (v *view) wakeLocked(highWatermarkMoved bool) {
	for _, w := range v.watchers {
		select {
		case w <- struct{}{}:
		default: // a notification is already pending
		}
	}
	if highWatermarkMoved && v.moved != nil {
		close(v.moved)
		v.moved = nil
	}
}

// releaseLocked unblocks the waiters whose target has been reached or has become unreachable.
func (v *view) releaseLocked() {
	v.waiters = slices.DeleteFunc(v.waiters, func(a offsetWaiter) bool {
		done := v.reachedLocked(a.waitTarget) || v.err != nil || !v.leading
		if done {
			close(a.done)
		}
		return done
	})
}

func (v *view) lead(epoch int32, end int64, replicas, isr int, soleInSync bool) {
	v.Lock()
	defer v.Unlock()
	if !v.leading || epoch > v.offsets.LeaderEpoch {
		v.epochStart = end
	}
	v.leading, v.offsets.LeaderEpoch = true, epoch
	v.replicas, v.isr, v.soleInSync = replicas, isr, soleInSync
	v.wakeLocked(false)
}

func (v *view) resign(epoch int32) {
	v.Lock()
	defer v.Unlock()
	if v.leading && v.offsets.LeaderEpoch <= epoch {
		v.leading, v.soleInSync = false, false
		v.wakeLocked(true)
		v.releaseLocked()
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
	v.leading, v.soleInSync, v.offsets.LeaderEpoch = false, false, epoch
	v.wakeLocked(true)
	v.releaseLocked()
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
	v.err, v.leading, v.soleInSync = err, false, false
	v.wakeLocked(true)
	v.releaseLocked()
	return true
}

// checkLeader returns the offsets, and an error unless this node leads at the given epoch (-1 for
// any).
func (v *view) checkLeader(epoch int32) (Offsets, error) {
	v.Lock()
	defer v.Unlock()
	switch {
	case v.err != nil:
		return v.offsets, v.err
	case !v.leading:
		return v.offsets, kerr.NotLeaderForPartition
	case epoch >= 0 && epoch != v.offsets.LeaderEpoch:
		return v.offsets, fmt.Errorf("leader epoch is %d, expected %d: %w",
			v.offsets.LeaderEpoch, epoch, kerr.NotLeaderForPartition)
	}
	return v.offsets, nil
}

// checkInSync enforces min.insync.replicas before an append with acks=-1.
func (v *view) checkInSync(minInsyncReplicas int32) error {
	v.Lock()
	defer v.Unlock()
	if need := min(int(minInsyncReplicas), v.replicas); v.isr < need {
		return fmt.Errorf("%d replicas in sync, %d needed: %w", v.isr, need, kerr.NotEnoughReplicas)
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
	o, epochStart = v.offsets, v.epochStart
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
func (p *Partition) Watch(w Waiter) {
	p.view.Lock()
	defer p.view.Unlock()
	p.view.watchers = append(p.view.watchers, w)
}

// Unwatch undoes Watch. It keeps the list's capacity for the next long poll.
func (p *Partition) Unwatch(w Waiter) {
	p.view.Lock()
	defer p.view.Unlock()
	if i := slices.Index(p.view.watchers, w); i >= 0 {
		last := len(p.view.watchers) - 1
		p.view.watchers[i], p.view.watchers[last] = p.view.watchers[last], nil
		p.view.watchers = p.view.watchers[:last]
	}
}

// Committed returns the high watermark and a channel that is closed when it moves or leadership
// ends.
func (p *Partition) Committed() (highWatermark int64, changed <-chan struct{}) {
	p.view.Lock()
	defer p.view.Unlock()
	if p.view.moved == nil {
		p.view.moved = make(chan struct{})
		if p.view.err != nil {
			close(p.view.moved)
		}
	}
	return p.view.offsets.HW, p.view.moved
}

// AwaitHW blocks until the high watermark reaches offset. It fails if ctx is canceled, leadership
// ends (NOT_LEADER_OR_FOLLOWER), or the partition fails.
func (p *Partition) AwaitHW(ctx context.Context, offset int64) error {
	return p.view.await(ctx, waitTarget{offset: offset})
}

// AwaitDurable blocks until all records below offset are durable. It does not request a sync; see
// Appended.Flush. It fails like AwaitHW.
func (p *Partition) AwaitDurable(ctx context.Context, offset int64) error {
	return p.view.await(ctx, waitTarget{offset: offset, durable: true})
}

func (v *view) await(ctx context.Context, a waitTarget) error {
	for {
		done, err := v.addWaiter(a)
		if done == nil {
			return err
		}
		select {
		case <-done:
		case <-ctx.Done():
			v.removeWaiter(done)
			return ctx.Err()
		}
	}
}

// addWaiter returns a channel to wait on, or nil if the outcome is already known.
func (v *view) addWaiter(a waitTarget) (chan struct{}, error) {
	v.Lock()
	defer v.Unlock()
	switch {
	case v.err != nil:
		return nil, v.err
	case !v.leading:
		return nil, kerr.NotLeaderForPartition
	case v.reachedLocked(a):
		return nil, nil
	}
	done := make(chan struct{})
	v.waiters = append(v.waiters, offsetWaiter{a, done})
	return done, nil
}

func (v *view) removeWaiter(done chan struct{}) {
	v.Lock()
	defer v.Unlock()
	v.waiters = slices.DeleteFunc(v.waiters, func(a offsetWaiter) bool { return a.done == done })
}

package partition

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A term is a run of leader epochs in which this replica has not followed, so its log has only
// grown. After the term an offset may hold another record, and the high watermark proves nothing
// about the original. Therefore every wait names the leader epoch of its append.
type term struct {
	first, last int32 // leader epochs
	hw, durable int64
}

// A Wait is a condition on the records below an offset.
type Wait struct {
	LeaderEpoch int32 // at which the records were appended
	Offset      int64
	Durable     bool      // the records must be durable on this replica, instead of committed
	Deadline    time.Time // zero for none
}

func (t term) includes(epoch int32) bool { return t.first <= epoch && epoch <= t.last }

func (t term) satisfies(w *Wait) bool {
	if w.Durable {
		return w.Offset <= t.durable
	}
	return w.Offset <= t.hw
}

// termLocked returns the state of the term that includes a leader epoch, and whether it is still
// running. A term before the previous one is forgotten, and returned as empty.
func (v *view) termLocked(epoch int32) (t term, running bool) {
	t = term{v.termStart, v.offsets.LeaderEpoch, v.offsets.HW, v.durable}
	switch {
	case v.leading && t.includes(epoch):
		return t, true
	case v.previous.includes(epoch):
		return v.previous, false
	}
	return term{}, false
}

// outcomeLocked reports whether a wait is over, and its result.
func (v *view) outcomeLocked(w *Wait) (over bool, err error) {
	switch t, running := v.termLocked(w.LeaderEpoch); {
	case v.err != nil:
		return true, v.err
	case t.satisfies(w):
		return true, nil
	case !running:
		return true, kerr.NotLeaderForPartition
	}
	return false, nil
}

// offsetWaiter is one blocked call to Await. Every replicated append needs one, so they are reused.
type offsetWaiter struct {
	Wait
	done  chan error  // capacity 1; receives the outcome
	timer *time.Timer // nil until the first deadline
}

// maxSpareWaiters is the number of unused waiters that a partition keeps.
const maxSpareWaiters = 16

// releaseLocked unblocks the waiters whose wait is over.
func (v *view) releaseLocked() {
	v.waiters = slices.DeleteFunc(v.waiters, func(w *offsetWaiter) bool {
		over, err := v.outcomeLocked(&w.Wait)
		if over {
			w.done <- err
		}
		return over
	})
}

// Reached reports whether Await would succeed immediately.
func (l Leader) Reached(w Wait) bool {
	v := &l.p.view
	v.Lock()
	defer v.Unlock()
	over, err := v.outcomeLocked(&w)
	return over && err == nil
}

// Await blocks until w holds. It fails if leadership ends before (NOT_LEADER_OR_FOLLOWER), the
// deadline passes (context.DeadlineExceeded), ctx is canceled, or the partition fails.
func (l Leader) Await(ctx context.Context, w Wait) error {
	v := &l.p.view
	waiter, err := v.addWaiter(&w)
	if waiter == nil {
		return err
	}
	defer v.removeWaiter(waiter)
	var expired <-chan time.Time
	if !w.Deadline.IsZero() {
		if waiter.timer == nil {
			waiter.timer = time.NewTimer(time.Until(w.Deadline))
		} else {
			waiter.timer.Reset(time.Until(w.Deadline))
		}
		defer waiter.timer.Stop()
		expired = waiter.timer.C
	}
	select {
	case err := <-waiter.done:
		return err
	case <-expired:
		return context.DeadlineExceeded
	case <-ctx.Done():
		return ctx.Err()
	}
}

// addWaiter registers a waiter, or returns nil if the outcome is already known.
func (v *view) addWaiter(w *Wait) (waiter *offsetWaiter, err error) {
	v.Lock()
	defer v.Unlock()
	if over, err := v.outcomeLocked(w); over {
		return nil, err
	}
	if n := len(v.spare); n > 0 {
		waiter = v.spare[n-1]
		v.spare = v.spare[:n-1]
	} else {
		waiter = &offsetWaiter{done: make(chan error, 1)}
	}
	waiter.Wait = *w
	v.waiters = append(v.waiters, waiter)
	return waiter, nil
}

func (v *view) removeWaiter(waiter *offsetWaiter) {
	v.Lock()
	defer v.Unlock()
	if i := slices.Index(v.waiters, waiter); i >= 0 {
		v.waiters = slices.Delete(v.waiters, i, i+1)
	}
	if len(waiter.done) == 0 && len(v.spare) < maxSpareWaiters {
		v.spare = append(v.spare, waiter)
	}
}

// AwaitHW blocks until the high watermark reaches offset in the current leader epoch. To wait for
// an append, use Leader.Await, because leadership may have changed since.
func (p *Partition) AwaitHW(ctx context.Context, offset int64) error {
	return p.Leader().awaitNow(ctx, Wait{Offset: offset})
}

// AwaitDurable blocks until all records below offset are durable. It does not request a sync; see
// Appended.Flush. It fails like AwaitHW.
func (p *Partition) AwaitDurable(ctx context.Context, offset int64) error {
	return p.Leader().awaitNow(ctx, Wait{Offset: offset, Durable: true})
}

func (l Leader) awaitNow(ctx context.Context, w Wait) error {
	o, err := l.p.view.checkLeader(-1)
	if err != nil {
		return err
	}
	w.LeaderEpoch = o.LeaderEpoch
	return l.Await(ctx, w)
}

// Committed returns the high watermark and a channel that is closed when it moves or leadership
// ends. A follower's high watermark moves too, so this does not prove that an append is committed.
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

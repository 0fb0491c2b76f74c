package sharepartition

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/partition"
	"oncelog/sharecoordinator"
)

// A Partition is a share partition in the memory of its leader, for one leader epoch. It is safe
// for concurrent use.
type Partition struct {
	// Immutable.
	host    *Host
	key     sharecoordinator.Key
	replica *partition.Partition
	epoch   int32
	drained chan struct{} // closed when it is retired and its goroutines have ended

	retiring atomic.Bool // the next fetch must load a successor

	mu         sync.Mutex
	machine    *machine // nil while it loads
	stateEpoch int32
	err        error // set when it is retired
	finished   bool  // drained is closed, or is about to be

	loading, writing, archiving bool // which goroutines are running

	next     *write    // completes with the machine's next write; nil without waiters
	leased   time.Time // requests that arrived before this may get records
	timer    *time.Timer
	wakeAt   time.Time // of timer, or zero if it is stopped
	watchers []partition.Waiter
	batches  []logBatch // scratch of Acquire
}

// A write is the outcome of one write to the persister.
type write struct {
	done chan struct{}
	err  error // set before done is closed
}

// A Receipt is the outcome of acknowledgements or of a lease renewal, which may have to be stored
// first. The zero Receipt is a success.
type Receipt struct {
	err   error
	write *write
}

// Pending reports whether Wait may block.
func (r Receipt) Pending() bool { return r.write != nil }

// Wait blocks until the acknowledgements are durable or have been undone.
func (r Receipt) Wait(ctx context.Context) error {
	if r.write == nil {
		return r.err
	}
	select {
	case <-r.write.done:
		return r.write.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func codeOf(err error) *kerr.Error {
	code, _ := errors.AsType[*kerr.Error](err)
	return code
}

func newPartition(h *Host, group string, replica *partition.Partition, epoch int32) *Partition {
	return &Partition{
		host: h, key: keyOf(group, replica), replica: replica, epoch: epoch,
		drained: make(chan struct{}), loading: true,
	}
}

// serves reports whether p, which may be nil, is in use for a replica and a leader epoch.
func (p *Partition) serves(replica *partition.Partition, epoch int32) bool {
	return p != nil && p.replica == replica && p.epoch == epoch && !p.retiring.Load()
}

func (p *Partition) settings() Settings { return p.host.options.Settings(p.key.Group) }

// load reads the stored state, after the last write of the partition that p replaces.
func (p *Partition) load(previous *Partition) {
	if previous != nil {
		previous.retiring.Store(true)
		previous.abandon("")
		<-previous.drained
	}
	settings := p.settings()
	stored, err := p.read(&settings)
	if lease := p.host.options.Lease; lease > 0 && err == nil {
		// The read has fenced earlier leaders. Wait until their leases expire, allowing for slow
		// clocks.
		select {
		case <-time.After(lease + lease/10):
		case <-p.host.ctx.Done():
		}
	}
	p.mu.Lock()
	defer p.unlock()
	p.loading = false
	if err != nil {
		p.retireLocked(storeError(err))
	} else if p.err == nil {
		p.machine = newMachine(stored.StartOffset, stored.Batches, &settings.Limits)
		p.stateEpoch = stored.StateEpoch
		p.proceedLocked()
	}
}

// read returns the stored state. It stores a start that depends on the time, because a later load
// would choose a later one and skip the records in between.
func (p *Partition) read(settings *Settings) (sharecoordinator.State, error) {
	ctx, cancel := context.WithTimeout(p.host.ctx, storeTimeout)
	defer cancel()
	persister := p.host.options.Persister
	s, err := persister.Read(ctx, p.key, p.epoch)
	if err != nil || s.StartOffset >= 0 {
		return s, err
	}
	s.StartOffset, err = settings.initialOffset(ctx, p.replica, p.epoch, p.now())
	if err != nil || settings.Reset == partition.EarliestTimestamp {
		return s, err
	}
	return s, persister.Write(ctx, p.key, sharecoordinator.State{
		StateEpoch: s.StateEpoch, LeaderEpoch: p.epoch, StartOffset: s.StartOffset,
	})
}

// unlock releases mu, and removes a retired partition that has nothing left to do.
func (p *Partition) unlock() {
	last := p.err != nil && !p.finished && !p.loading && !p.writing && !p.archiving
	p.finished = p.finished || last
	p.mu.Unlock()
	if last {
		p.host.remove(p)
		close(p.drained)
	}
}

// retireLocked fails all further fetches and acknowledgements. State writes and dead-letter writes
// continue.
func (p *Partition) retireLocked(err error) {
	if p.err != nil {
		return
	}
	p.err = err
	p.retiring.Store(true)
	if p.timer != nil {
		p.timer.Stop()
	}
	p.wakeLocked()
}

// checkLocked returns the replica's offsets, or why p is retired. It retires p if its leader epoch
// is over.
func (p *Partition) checkLocked() (partition.Offsets, error) {
	o, err := p.replica.Leader().Offsets(p.epoch)
	if codeOf(err) == kerr.NotLeaderForPartition {
		err = kerr.NotLeaderForPartition // without the details
	}
	if err != nil {
		p.retireLocked(err)
	}
	return o, p.err
}

// Loaded reports whether the stored state has been read.
func (p *Partition) Loaded() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.machine != nil
}

// Watch notifies w whenever a fetch might get another result, until Unwatch.
func (p *Partition) Watch(w partition.Waiter) {
	p.replica.WatchCommitted(w)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.watchers = append(p.watchers, w)
}

// Unwatch undoes Watch.
func (p *Partition) Unwatch(w partition.Waiter) {
	p.replica.Unwatch(w)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.watchers = slices.DeleteFunc(p.watchers, func(o partition.Waiter) bool { return o == w })
}

func (p *Partition) wakeLocked() {
	for _, w := range p.watchers {
		w.Notify()
	}
}

// proceedLocked follows up on a change of the machine: it starts the write and archive loops, sets
// the lock timer, and wakes waiting fetches.
func (p *Partition) proceedLocked() {
	p.flushLocked()
	if !p.archiving && p.machine.dead() != nil && p.mayArchiveLocked() {
		p.archiving = true
		go p.archiveLoop()
	}
	p.armLocked(p.machine.nextDeadline())
	p.wakeLocked()
}

func (p *Partition) flushLocked() {
	if !p.writing && p.dirtyLocked() {
		p.writing = true
		go p.writeLoop()
	}
}

func (p *Partition) dirtyLocked() bool { return p.next != nil || len(p.machine.changes) > 0 }

// writeLocked returns the receipt of the next write, and makes sure that there is one.
func (p *Partition) writeLocked() Receipt {
	if p.next == nil {
		p.next = &write{done: make(chan struct{})}
	}
	p.flushLocked()
	return Receipt{write: p.next}
}

// armLocked makes the lock timer fire at deadline, or before. A zero deadline changes nothing.
func (p *Partition) armLocked(deadline time.Time) {
	if p.err != nil || deadline.IsZero() || !p.wakeAt.IsZero() && !deadline.Before(p.wakeAt) {
		return
	}
	p.wakeAt = deadline
	if p.timer == nil {
		p.timer = time.AfterFunc(p.host.options.Clock.Until(deadline), p.expire)
	} else {
		p.timer.Reset(p.host.options.Clock.Until(deadline))
	}
}

func (p *Partition) now() time.Time { return p.host.options.Clock.Now() }

func (p *Partition) expire() {
	settings := p.settings()
	p.mu.Lock()
	defer p.unlock()
	p.wakeAt = time.Time{}
	if _, err := p.checkLocked(); err == nil && p.machine != nil {
		p.host.metrics.expired.Add(float64(p.machine.expire(&settings.Limits, p.now())))
		p.proceedLocked()
	}
}

// abandon releases the records of a member whose session has ended. If that was the group's last
// session, it releases all records and retires p.
func (p *Partition) abandon(member string) {
	settings := p.settings()
	p.mu.Lock()
	defer p.unlock()
	last := p.retiring.Load()
	if _, err := p.checkLocked(); err == nil && p.machine != nil {
		ended := func(owner string) bool { return last || owner == member }
		p.machine.abandon(ended, &settings.Limits, p.now())
		p.proceedLocked()
	}
	if last {
		p.retireLocked(kerr.NotLeaderForPartition)
	}
}

func (p *Partition) acknowledge(member string, acks []Acknowledgement, s *Settings) Receipt {
	p.mu.Lock()
	defer p.unlock()
	if _, err := p.checkLocked(); err != nil {
		return Receipt{err: err}
	}
	if p.machine == nil {
		return Receipt{err: errNotInFlight}
	}
	now := p.now()
	t, err := p.machine.acknowledge(member, acks, &s.Limits, now)
	if err != nil {
		return Receipt{err: err}
	}
	p.host.metrics.acknowledged(t)
	if t[ackRenew] > 0 {
		p.armLocked(now.Add(s.LockDuration)) // the duration may have been shortened
	}
	if !t.needsWrite() {
		return Receipt{}
	}
	return p.writeLocked()
}

// writeLoop stores the machine's changes, one write at a time. Changes that are made during a write
// share the next one.
func (p *Partition) writeLoop() {
	p.mu.Lock()
	defer p.unlock()
	for p.dirtyLocked() {
		s := p.machine.beginWrite()
		began := time.Now()
		s.StateEpoch = p.stateEpoch
		s.LeaderEpoch = p.epoch
		w := p.next
		p.next = nil
		p.mu.Unlock()
		err := p.store(s)
		p.mu.Lock()
		p.machine.endWrite(err)
		if err == nil {
			p.leased = began.Add(p.host.options.Lease)
		} else if err != kerr.CoordinatorNotAvailable {
			p.retireLocked(err) // the stored state has been replaced or deleted
		}
		p.proceedLocked()
		if w != nil {
			w.err = err
			close(w.done)
		}
	}
	p.writing = false
}

func (p *Partition) store(s sharecoordinator.State) error {
	ctx, cancel := context.WithTimeout(p.host.ctx, storeTimeout)
	defer cancel()
	err := p.host.options.Persister.Write(ctx, p.key, s)
	if err != nil {
		p.host.metrics.failedWrites.Inc()
	}
	return storeError(err)
}

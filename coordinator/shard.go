package coordinator

import (
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/clock"
	"oncelog/protocol"
)

// callerBudget is the number of tasks that a caller of Do runs before it hands the queue to a new
// goroutine. It covers the caller's operation and the few that its effects may queue.
const callerBudget = 8

// unlimited is the budget of a goroutine that drains the whole queue.
const unlimited = -1

// A Tick whose append fails is retried with exponential backoff between these bounds.
const (
	minTickBackoff = 100 * time.Millisecond
	maxTickBackoff = 10 * time.Second
)

// Shard runs one Machine on one partition, from its load until its leader epoch ends.
type Shard[M Machine] struct {
	Partition int32 // immutable
	Epoch     int32 // immutable; the leader epoch at which the partition was loaded

	// Immutable.
	log     Log
	clock   *clock.Clock
	codec   protocol.Codec
	logger  *slog.Logger
	effects func(*Shard[M], []any)
	timeout time.Duration // Options.CommitTimeout
	stopped chan struct{} // closed by stop

	watchers sync.WaitGroup // goroutines in watch; only the running goroutine adds to it

	mu          sync.Mutex // guards this group of fields
	idle        sync.Cond  // signaled when running becomes false
	queue       []task[M]  // the waiting tasks are queue[first:]
	first       int
	outstanding callList
	running     bool  // a goroutine is running the shard and will drain the queue
	closed      error // set by stop; the error for all later calls

	// Owned by the goroutine that set running.
	machine       M
	end           int64      // offset after the last replayed record
	highWatermark int64      // last observed value
	uncommitted   []delivery // sorted by end
	watching      bool       // a goroutine is in watch
	timer         *time.Timer
	armed         time.Time // deadline of timer; zero if it is not set
	backoff       time.Duration
	notBefore     time.Time // end of the backoff after a failed Tick
}

// task is an entry of the queue: either an operation or an internal wake-up.
type task[M Machine] struct {
	op   func(m M, now time.Time, to Token) Output
	call *call // nil if no caller waits for op
	wake wake
}

type wake int8

const (
	wakeRecover wake = iota + 1
	wakeTick
	wakeCommitted
)

// delivery is the replies and effects to deliver when the high watermark reaches end.
type delivery struct {
	end     int64
	replies []Reply
	effects []any
	held    time.Time // set only if the shard has a timeout
}

// Do queues op and returns its future result; [Submit] is the typed form. op may run before Do
// returns, and must not block. If op neither replies nor stores its token, the caller waits until
// the shard stops.
func (s *Shard[M]) Do(op func(m M, now time.Time, to Token) Output) Pending {
	c := &call{}
	s.mu.Lock()
	if s.closed != nil {
		c.complete(nil, s.closed)
		s.mu.Unlock()
		return Pending{c}
	}
	s.outstanding.add(c)
	if s.enqueueAndUnlock(task[M]{op: op, call: c}) {
		s.run(callerBudget)
	}
	return Pending{c}
}

// Tell queues an operation that has no reply.
func (s *Shard[M]) Tell(op func(m M, now time.Time) Output) {
	s.mu.Lock()
	if s.closed != nil {
		s.mu.Unlock()
		return
	}
	withToken := func(m M, now time.Time, _ Token) Output { return op(m, now) }
	if s.enqueueAndUnlock(task[M]{op: withToken}) {
		s.run(callerBudget)
	}
}

// wakeUp queues an internal task.
func (s *Shard[M]) wakeUp(w wake) {
	s.mu.Lock()
	if s.closed != nil {
		s.mu.Unlock()
		return
	}
	if s.enqueueAndUnlock(task[M]{wake: w}) {
		s.run(unlimited)
	}
}

// enqueueAndUnlock queues t, unlocks mu, and reports whether the caller must call run.
func (s *Shard[M]) enqueueAndUnlock(t task[M]) bool {
	s.queue = append(s.queue, t)
	run := !s.running
	s.running = true
	s.mu.Unlock()
	return run
}

// run drains the queue. After budget tasks it hands the rest to a new goroutine.
func (s *Shard[M]) run(budget int) {
	for {
		s.mu.Lock()
		if s.first == len(s.queue) {
			s.setIdleLocked()
			s.mu.Unlock()
			return
		}
		if budget == 0 {
			s.mu.Unlock()
			go s.run(unlimited) // running stays set, so wait covers this goroutine
			return
		}
		t := s.queue[s.first]
		s.queue[s.first] = task[M]{}
		s.first++
		s.mu.Unlock()
		budget--
		s.step(t)
	}
}

// setIdleLocked marks the shard idle. The next goroutine to queue a task runs it.
func (s *Shard[M]) setIdleLocked() {
	s.queue = s.queue[:0]
	s.first = 0
	if cap(s.queue) > 1024 {
		s.queue = nil
	}
	if s.closed != nil && s.timer != nil {
		s.timer.Stop()
	}
	s.running = false
	s.idle.Broadcast()
}

// step runs one task. A panic stops the shard.
func (s *Shard[M]) step(t task[M]) {
	defer func() {
		if p := recover(); p != nil {
			s.fail(fmt.Errorf("panic: %v", p), slog.String("stack", string(debug.Stack())))
		}
	}()
	now := s.clock.Now()
	switch {
	case t.op != nil:
		s.apply(t.op(s.machine, now, Token{t.call}), t.call, now)
	case t.wake == wakeRecover:
		s.apply(s.machine.Recover(now), nil, now)
	case t.wake == wakeTick:
		s.tick(now)
	case t.wake == wakeCommitted:
		s.watching = false
	}
	s.release()
	s.arm(now)
}

// tick calls Machine.Tick, unless the shard is backing off after a failure.
func (s *Shard[M]) tick(now time.Time) {
	s.armed = time.Time{}
	if now.Before(s.notBefore) {
		return
	}
	if s.apply(s.machine.Tick(now), nil, now) {
		s.backoff = 0
		s.notBefore = time.Time{}
		return
	}
	s.backoff = min(max(2*s.backoff, minTickBackoff), maxTickBackoff)
	s.notBefore = now.Add(s.backoff)
}

// apply appends and replays the batch of out, holds its replies and effects for the commit, and
// runs its steps. It reports whether the append succeeded.
func (s *Shard[M]) apply(out Output, caller *call, now time.Time) bool {
	if !out.Batch.Empty() {
		if err := s.append(&out.Batch, now); err != nil {
			s.failAppend(&out, caller, err)
			return false
		}
	}
	if len(out.Immediate) > 0 {
		s.deliver(&delivery{replies: out.Immediate})
	}
	if len(out.Replies)+len(out.Effects) > 0 {
		s.hold(out.Replies, out.Effects)
	}
	for _, next := range out.Next {
		s.apply(next(now), nil, now)
	}
	return true
}

// append writes b to the log and replays it.
func (s *Shard[M]) append(b *Batch, now time.Time) error {
	encoded, err := b.encode(s.codec, now)
	if err != nil {
		return err
	}
	last, err := s.log.Append(AppendRequest{
		Batch: encoded, Guard: b.Guard, TransactionVersion: b.TransactionVersion, Lazy: b.Lazy,
		Now: now,
	})
	if err != nil {
		return appendError(err)
	}
	s.end = last + 1
	if err := b.replay(s.machine, last, now); err != nil {
		panic(fmt.Sprintf("machine rejected its own record at offset %d: %v", last, err))
	}
	return nil
}

// failAppend queues the replies of an operation whose append failed.
func (s *Shard[M]) failAppend(out *Output, caller *call, err error) {
	if out.Failed != nil {
		s.hold(out.Failed(err), nil)
		return
	}
	replies := make([]Reply, 0, len(out.Replies)+1)
	for _, r := range out.Replies {
		replies = append(replies, Reply{To: r.To, Err: err})
	}
	if caller != nil {
		replies = append(replies, Reply{To: Token{caller}, Err: err})
	}
	s.hold(replies, nil)
}

// hold queues replies and effects until all records replayed so far are committed.
func (s *Shard[M]) hold(replies []Reply, effects []any) {
	d := delivery{end: s.end, replies: replies, effects: effects}
	if s.timeout > 0 {
		d.held = time.Now()
	}
	s.uncommitted = append(s.uncommitted, d)
}

// release delivers everything that is committed, and watches the high watermark for the rest.
func (s *Shard[M]) release() {
	if len(s.uncommitted) == 0 {
		return
	}
	var moved <-chan struct{}
	if s.uncommitted[len(s.uncommitted)-1].end > s.highWatermark {
		s.highWatermark, moved = s.log.Committed()
	}
	n := 0
	for n < len(s.uncommitted) && s.uncommitted[n].end <= s.highWatermark {
		s.deliver(&s.uncommitted[n])
		s.uncommitted[n] = delivery{}
		n++
	}
	if n == len(s.uncommitted) {
		s.uncommitted = s.uncommitted[:0]
		return
	}
	s.uncommitted = s.uncommitted[n:]
	if s.watching {
		return
	}
	if s.leadershipLost(moved) {
		s.stop()
		return
	}
	s.watching = true
	timeout := s.expire()
	s.watchers.Go(func() { s.watch(moved, timeout) })
}

// expire fails the replies that have waited too long for the high watermark, and returns when to
// check again, or 0 for never. Their effects keep waiting, because the records may still commit.
func (s *Shard[M]) expire() time.Duration {
	if s.timeout <= 0 {
		return 0
	}
	next := s.timeout
	now := time.Now()
	for i := range s.uncommitted {
		d := &s.uncommitted[i]
		if left := d.held.Add(s.timeout).Sub(now); left > 0 {
			next = left
			break
		}
		failed := make([]Reply, len(d.replies))
		for j, r := range d.replies {
			failed[j] = Reply{To: r.To, Err: errUncommitted}
		}
		s.deliver(&delivery{replies: failed})
		d.replies = nil
	}
	s.uncommitted = slices.DeleteFunc(s.uncommitted, func(d delivery) bool {
		return len(d.replies)+len(d.effects) == 0
	})
	return next
}

var errUncommitted = fmt.Errorf("records are not replicated in time: %w",
	kerr.CoordinatorNotAvailable)

// leadershipLost reports whether the log's epoch has ended. In that case Committed keeps returning
// a closed channel although the high watermark does not advance.
func (s *Shard[M]) leadershipLost(moved <-chan struct{}) bool {
	for range 2 {
		select {
		case <-moved:
		default:
			return false
		}
		var high int64
		high, moved = s.log.Committed()
		if high > s.highWatermark {
			return false // an ordinary advance; watch returns immediately
		}
	}
	return true
}

// watch wakes the shard when the high watermark advances, or after timeout if that is positive.
// It returns early if the shard stops.
func (s *Shard[M]) watch(moved <-chan struct{}, timeout time.Duration) {
	var expired <-chan time.Time
	if timeout > 0 {
		expired = time.After(timeout)
	}
	select {
	case <-moved:
		s.wakeUp(wakeCommitted)
	case <-expired:
		s.wakeUp(wakeCommitted)
	case <-s.stopped:
	}
}

// deliver completes calls and passes effects to their handler, unless the shard has stopped.
func (s *Shard[M]) deliver(h *delivery) {
	s.mu.Lock()
	ended := s.closed != nil
	if !ended {
		for _, r := range h.replies {
			if r.To.c != nil {
				s.outstanding.remove(r.To.c)
			}
		}
	}
	s.mu.Unlock()
	if ended {
		return
	}
	for _, r := range h.replies {
		if r.To.c != nil {
			r.To.c.complete(r.Value, r.Err)
		}
	}
	if len(h.effects) > 0 {
		s.effects(s, h.effects)
	}
}

// arm sets the timer to the machine's deadline. It never postpones the timer: almost every
// operation postpones a deadline, and one spurious Tick is cheaper than that many resets.
func (s *Shard[M]) arm(now time.Time) {
	due := s.machine.Deadline()
	if due.IsZero() {
		return
	}
	if due.Before(s.notBefore) {
		due = s.notBefore
	}
	if !s.armed.IsZero() && !due.Before(s.armed) {
		return
	}
	s.armed = due
	if s.timer == nil {
		s.timer = time.AfterFunc(due.Sub(now), func() { s.wakeUp(wakeTick) })
		return
	}
	s.timer.Reset(due.Sub(now))
}

// fail logs a fatal error and stops the shard.
func (s *Shard[M]) fail(err error, attrs ...any) {
	s.logger.Error("coordinator partition went offline",
		append([]any{slog.Any("error", err)}, attrs...)...)
	s.stop()
}

// stop discards the queue and fails all outstanding calls. A running operation finishes, but its
// replies and effects are dropped.
func (s *Shard[M]) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed != nil {
		return
	}
	s.closed = fmt.Errorf("partition %d, epoch %d: %w", s.Partition, s.Epoch, kerr.NotCoordinator)
	close(s.stopped)
	clear(s.queue)
	s.queue = s.queue[:0]
	s.first = 0
	for c := s.outstanding.head; c != nil; c = c.next {
		c.complete(nil, s.closed)
	}
	s.outstanding.head = nil
	if !s.running && s.timer != nil {
		s.timer.Stop()
	}
}

// wait blocks until no goroutine uses the shard. The shard must be stopped.
func (s *Shard[M]) wait() {
	s.mu.Lock()
	for s.running {
		s.idle.Wait()
	}
	s.mu.Unlock()
	s.watchers.Wait()
}

// Ended reports whether the shard has stopped. A stopped shard delivers no replies or effects.
func (s *Shard[M]) Ended() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed != nil
}

// Done returns a channel that is closed when the shard stops.
func (s *Shard[M]) Done() <-chan struct{} { return s.stopped }

// isIdle reports whether no goroutine is running the shard.
func (s *Shard[M]) isIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.running
}

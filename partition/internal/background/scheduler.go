package background

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/internal/timerheap"
)

// A Scheduler runs delayed tasks on one goroutine, which sleeps until the next is due. Only that
// goroutine reads the clock.
type Scheduler struct {
	mu struct {
		sync.Mutex
		incoming []delayedTask // their delays start when the goroutine picks them up
		timers   timerheap.Heap[func(time.Time)]
		seq      int // orders tasks with equal deadlines
	}
	wake chan struct{} // signals incoming tasks; capacity 1, dropped if full
}

// NewScheduler returns a Scheduler that runs no task before Run.
func NewScheduler() *Scheduler { return &Scheduler{wake: make(chan struct{}, 1)} }

type delayedTask struct {
	delay time.Duration
	do    func(now time.Time)
}

// After schedules do to run after the delay.
func (s *Scheduler) After(delay time.Duration, do func(now time.Time)) {
	s.mu.Lock()
	s.mu.incoming = append(s.mu.incoming, delayedTask{delay, do})
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// due removes and returns the first due task, or returns the time until the next one. ok is false
// if there are no tasks.
func (s *Scheduler) due(now time.Time) (do func(time.Time), wait time.Duration, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, task := range s.mu.incoming {
		s.mu.seq++
		timer := &timerheap.Timer[func(time.Time)]{Value: task.do, Rank: s.mu.seq}
		s.mu.timers.Start(timer, now.Add(task.delay))
	}
	s.mu.incoming = nil
	if s.mu.timers.Len() == 0 {
		return nil, 0, false
	}
	if timer := s.mu.timers.PopDue(now); timer != nil {
		return timer.Value, 0, true
	}
	return nil, s.mu.timers.Next().Sub(now), true
}

// Run runs due tasks until ctx is canceled.
func (s *Scheduler) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
			timer.Reset(0)
		case now := <-timer.C:
			for ctx.Err() == nil {
				do, wait, ok := s.due(now)
				if do == nil {
					if ok {
						timer.Reset(wait)
					}
					break
				}
				do(now)
			}
		}
	}
}

// A Debouncer runs a task once, a delay after the first of any number of triggers. Further triggers
// cost one atomic load.
type Debouncer struct {
	armed atomic.Bool
	Delay func() time.Duration
	Do    func()
}

// Trigger schedules the task on s, unless it is already scheduled.
func (d *Debouncer) Trigger(s *Scheduler) {
	if d.armed.Load() || d.armed.Swap(true) {
		return
	}
	s.After(d.Delay(), func(time.Time) {
		d.armed.Store(false)
		d.Do()
	})
}

package network

import (
	"context"
	"sync"
	"time"
)

const (
	// minLargeRequest is the smallest request that is subject to admission control.
	minLargeRequest = 256 << 10

	// maxAdmittedBytes bounds the large requests that are read and handled at once. Admitting more
	// adds no throughput, because a recently used buffer is cheaper than fresh memory.
	maxAdmittedBytes = 32 << 20

	// admissionBase and admissionPerMiB bound how long a request holds its slot. A slower request
	// continues without one.
	admissionBase   = 100 * time.Millisecond
	admissionPerMiB = 10 * time.Millisecond
)

// admissionSlot is one connection's share of maxAdmittedBytes. Only the connection's reader
// acquires and releases it.
type admissionSlot struct {
	pool *memoryPool // shared by all connections; nil admits everything

	mu       sync.Mutex  // guards the fields below
	held     int64       // bytes acquired from pool
	deadline time.Time   // when the slot expires
	timer    *time.Timer // calls expire; nil before the first large request
}

// acquire blocks until a request of size bytes is admitted or ctx is done.
func (s *admissionSlot) acquire(ctx context.Context, size int) error {
	if s.pool == nil || size < minLargeRequest {
		return nil
	}
	if _, err := s.pool.acquire(ctx, int64(size), false); err != nil {
		return err
	}
	timeout := admissionBase + time.Duration(size>>20)*admissionPerMiB
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = int64(size)
	s.deadline = time.Now().Add(timeout)
	if s.timer == nil {
		s.timer = time.AfterFunc(timeout, s.expire)
	} else {
		s.timer.Reset(timeout)
	}
	return nil
}

// release frees the slot if it is held.
func (s *admissionSlot) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseLocked()
}

func (s *admissionSlot) releaseLocked() {
	if s.held > 0 {
		s.timer.Stop()
		s.pool.release(s.held, false)
		s.held = 0
	}
}

// expire frees an overdue slot. It checks the deadline, because the timer may fire after the next
// request has acquired the slot.
func (s *admissionSlot) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !time.Now().Before(s.deadline) {
		s.releaseLocked()
	}
}

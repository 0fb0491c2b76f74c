package network

import (
	"context"
	"slices"
	"sync"
	"time"
)

// memoryPool bounds the total memory of requests. A reader acquires memory as bytes arrive, not for
// the announced size. While it waits, the rest of its request stays in the socket, which applies
// back-pressure.
//
// Incomplete requests that fill the pool would deadlock. Therefore one waiter at a time becomes the
// overdraft holder, which may exceed the limit to complete its request.
//
// Peers that stop sending or reading could pin the pool. A waiter calls reclaim when no memory has
// been released for stallTimeout.
type memoryPool struct {
	limit   int64  // immutable
	reclaim func() // immutable; may be nil

	mu          sync.Mutex      // guards the fields below
	used        int64           // exceeds limit by at most one request
	lastRelease time.Time       // time of the last release or reclaim
	overdrawn   bool            // there is an overdraft holder
	waiters     []*memoryWaiter // in arrival order
}

type memoryWaiter struct {
	n               int64
	partial         bool
	granted         chan struct{} // closed once the n bytes are acquired
	overdraftHolder bool          // written before granted is closed
}

// stallTimeout is how long a waiter tolerates a pool without releases.
const stallTimeout = 10 * time.Second

func newMemoryPool(limit int64) *memoryPool { return &memoryPool{limit: limit} }

// acquire blocks until n bytes are available or ctx is done. partial means that the request already
// holds memory, which makes it eligible for the overdraft. A caller that receives the overdraft
// must return it through release.
func (m *memoryPool) acquire(
	ctx context.Context, n int64, partial bool,
) (overdraft bool, err error) {
	m.mu.Lock()
	if len(m.waiters) == 0 && (m.used+n <= m.limit || m.used == 0) {
		m.used += n
		m.mu.Unlock()
		return false, nil
	}
	w := &memoryWaiter{n: n, partial: partial, granted: make(chan struct{})}
	m.waiters = append(m.waiters, w)
	m.grantLocked()
	m.mu.Unlock()
	if m.await(ctx, w) {
		return w.overdraftHolder, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.Index(m.waiters, w); i >= 0 {
		m.waiters = slices.Delete(m.waiters, i, i+1)
		m.grantLocked()
	} else {
		m.releaseLocked(n, w.overdraftHolder) // granted concurrently
	}
	return false, errStopping
}

// await reports whether w was granted before ctx was done.
func (m *memoryPool) await(ctx context.Context, w *memoryWaiter) bool {
	timer := time.NewTimer(stallTimeout)
	defer timer.Stop()
	for {
		select {
		case <-w.granted:
			return true
		case <-ctx.Done():
			return false
		case now := <-timer.C:
			if m.reclaimDue(now) {
				m.reclaim()
			}
			timer.Reset(stallTimeout)
		}
	}
}

// reclaimDue reports whether the caller should call reclaim. It returns true at most once per
// stallTimeout.
func (m *memoryPool) reclaimDue(now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.reclaim == nil || now.Sub(m.lastRelease) < stallTimeout {
		return false
	}
	m.lastRelease = now
	return true
}

// tryAcquire acquires n bytes for data that may never arrive. It fails unless half of the pool
// stays free and no reader waits.
func (m *memoryPool) tryAcquire(n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.waiters) > 0 || m.used+n > m.limit/2 {
		return false
	}
	m.used += n
	return true
}

// overdraw acquires n more bytes for the overdraft holder.
func (m *memoryPool) overdraw(n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used += n
}

// release returns n bytes to the pool and, if overdraft is true, the overdraft.
func (m *memoryPool) release(n int64, overdraft bool) {
	if n == 0 && !overdraft {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.releaseLocked(n, overdraft)
}

func (m *memoryPool) releaseLocked(n int64, overdraft bool) {
	m.used -= n
	if n > 0 {
		m.lastRelease = time.Now()
	}
	if overdraft {
		m.overdrawn = false
	}
	m.grantLocked()
}

// grantLocked serves waiters in order while memory lasts. It then grants the overdraft, if free, to
// the first eligible waiter.
func (m *memoryPool) grantLocked() {
	for len(m.waiters) > 0 {
		w := m.waiters[0]
		if m.used+w.n > m.limit && m.used != 0 {
			break
		}
		m.used += w.n
		m.waiters = m.waiters[1:]
		close(w.granted)
	}
	if m.overdrawn {
		return
	}
	for i, w := range m.waiters {
		if w.partial {
			m.overdrawn = true
			w.overdraftHolder = true
			m.used += w.n
			m.waiters = slices.Delete(m.waiters, i, i+1)
			close(w.granted)
			return
		}
	}
}

func (m *memoryPool) inUse() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used
}

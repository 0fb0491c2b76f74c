package tiered

import (
	"context"
	"sync"
	"time"
)

const stopTime = 3 * time.Second

// tasks are the goroutines of a Service.
type tasks struct {
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	running sync.WaitGroup // added to under mu, while ctx is not done
}

// spawn runs f on a goroutine, and reports false after stop.
func (t *tasks) spawn(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.running.Go(f)
	return true
}

// stop waits for the goroutines, but only for stopTime: a directory on a server that hangs may
// block them forever, and the logs must still be closed in time.
func (t *tasks) stop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stopTime)
	defer cancel()
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	stopped := make(chan struct{})
	go func() {
		t.running.Wait()
		close(stopped)
	}()
	select {
	case <-stopped:
	case <-ctx.Done():
	}
}

// A signal wakes one goroutine. It has capacity 1, so that one that is pending stands for all.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// backoff returns the wait after a number of failures in a row.
func backoff(failures int, limit time.Duration) time.Duration {
	return min(100*time.Millisecond<<min(failures, 16), limit)
}

// A semaphore may be held across a request, because the wait for it can be canceled.
type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s semaphore) release() { <-s }

package background

import (
	"iter"
	"sync"
)

// A Pool runs tasks in FIFO order on a bounded number of goroutines, which exit when the
// queue is empty. Callers bound the queue by adding at most one task per partition.
type Pool struct {
	Limit int // maximum number of goroutines; immutable

	mu struct {
		sync.Mutex
		queue   []func()
		workers int
		closed  bool
	}
	running sync.WaitGroup
}

// Add queues a task. It does nothing after Close.
func (w *Pool) Add(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.closed {
		return
	}
	w.mu.queue = append(w.mu.queue, do)
	if w.mu.workers < w.Limit {
		w.mu.workers++
		w.running.Go(w.work)
	}
}

func (w *Pool) work() {
	for do := w.next(); do != nil; do = w.next() {
		do()
	}
}

// next dequeues a task. If there is none, it returns nil and the calling worker must exit.
func (w *Pool) next() func() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.mu.queue) == 0 {
		w.mu.workers--
		w.mu.queue = nil
		return nil
	}
	do := w.mu.queue[0]
	w.mu.queue[0] = nil
	w.mu.queue = w.mu.queue[1:]
	return do
}

// Wait blocks until the queue is empty and no task runs.
func (w *Pool) Wait() { w.running.Wait() }

// Close drops the queued tasks and waits for the running ones.
func (w *Pool) Close() {
	w.mu.Lock()
	w.mu.closed = true
	w.mu.queue = nil
	w.mu.Unlock()
	w.Wait()
}

// ForEach calls do for every value on the given number of goroutines, and waits for them.
func ForEach[T any](all iter.Seq[T], workers int, do func(T)) {
	var running sync.WaitGroup
	next := make(chan T) // unbuffered: a worker takes one when it is free
	for range workers {
		running.Go(func() {
			for v := range next {
				do(v)
			}
		})
	}
	for v := range all {
		next <- v
	}
	close(next)
	running.Wait()
}

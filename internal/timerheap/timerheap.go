package timerheap

import (
	"container/heap"
	"time"
)

// Timer is a deadline with a value, usually a callback. The zero Timer is stopped. A running timer
// must not be copied.
type Timer[T any] struct {
	Value T
	// Rank orders timers that are started with equal deadlines, lowest first. It is optional, and
	// must not change while the timer runs.
	Rank int

	running  bool
	deadline time.Time
	key      time.Time // the sort key; before deadline if the timer was postponed
	index    int       // position in the heap while running
}

// Running reports whether t is in a heap. A nil timer is not running.
func (t *Timer[T]) Running() bool { return t != nil && t.running }

// Deadline returns the deadline that t was last started with.
func (t *Timer[T]) Deadline() time.Time { return t.deadline }

// Heap is a set of running timers. The zero Heap is empty.
type Heap[T any] struct{ timers byKey[T] }

// Len returns the number of running timers.
func (h *Heap[T]) Len() int { return len(h.timers) }

// Add starts a new timer and returns it.
func (h *Heap[T]) Add(deadline time.Time, value T) *Timer[T] {
	t := &Timer[T]{Value: value}
	h.Start(t, deadline)
	return t
}

// Start starts t, or changes its deadline if it is running.
func (h *Heap[T]) Start(t *Timer[T], deadline time.Time) {
	t.deadline = deadline
	switch {
	case !t.running:
		t.running = true
		t.key = deadline
		heap.Push(&h.timers, t)
	case deadline.Before(t.key):
		t.key = deadline
		heap.Fix(&h.timers, t.index)
	}
}

// Stop stops t. It does nothing if t is nil or stopped.
func (h *Heap[T]) Stop(t *Timer[T]) {
	if t.Running() {
		t.running = false
		heap.Remove(&h.timers, t.index)
	}
}

// Next returns when to call PopDue, or the zero time if no timer is running. The result may be
// early if a timer was postponed, but it is never late.
func (h *Heap[T]) Next() time.Time {
	if len(h.timers) == 0 {
		return time.Time{}
	}
	return h.timers[0].key
}

// PopDue stops and returns the next timer that is due at now, or nil if there is none.
func (h *Heap[T]) PopDue(now time.Time) *Timer[T] {
	for len(h.timers) > 0 && !h.timers[0].key.After(now) {
		t := h.timers[0]
		if !t.deadline.After(now) {
			h.Stop(t)
			return t
		}
		t.key = t.deadline
		heap.Fix(&h.timers, 0)
	}
	return nil
}

// byKey implements heap.Interface.
type byKey[T any] []*Timer[T]

func (h byKey[T]) Len() int { return len(h) }

func (h byKey[T]) Less(i, j int) bool {
	if c := h[i].key.Compare(h[j].key); c != 0 {
		return c < 0
	}
	return h[i].Rank < h[j].Rank
}

func (h byKey[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index = i
	h[j].index = j
}

func (h *byKey[T]) Push(x any) {
	t := x.(*Timer[T])
	t.index = len(*h)
	*h = append(*h, t)
}

func (h *byKey[T]) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return t
}

package coordinator

import (
	"context"
	"sync"
	"time"
)

// Call is the future result of an operation that replies with a T. The zero Call stands for an
// operation that was never submitted; only IsZero may be called on it.
type Call[T any] struct{ pending Pending }

// Submit queues op like [Shard.Do] and returns its typed result. op must reply with a T, or with
// nil for the zero T. Each machine's package wraps Submit once per operation, so that its callers
// never choose T.
func Submit[T any, M Machine](s *Shard[M], op func(m M, now time.Time, to Token) Output) Call[T] {
	return Call[T]{s.Do(op)}
}

// IsZero reports whether c is the zero Call.
func (c Call[T]) IsZero() bool { return c.pending.c == nil }

// Ready reports whether Await would return without blocking.
func (c Call[T]) Ready() bool { return c.pending.Ready() }

// Await blocks until the operation replies or ctx is done. It returns the zero T with an error.
// Canceling ctx does not cancel the operation.
func (c Call[T]) Await(ctx context.Context) (T, error) {
	v, err := c.pending.Await(ctx)
	if v == nil || err != nil {
		var zero T
		return zero, err
	}
	return v.(T), nil
}

// call holds the result of one Do.
type call struct {
	// next and prev link the outstanding calls of a shard. They are guarded by Shard.mu.
	next, prev *call

	mu    sync.Mutex    // guards this group of fields
	done  bool          // value and err are immutable once done is set
	ready chan struct{} // closed when done is set; nil until a caller blocks
	value any
	err   error
}

// complete sets the result. Only the first call has an effect.
func (c *call) complete(value any, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done {
		return
	}
	c.value = value
	c.err = err
	c.done = true
	if c.ready != nil {
		close(c.ready)
	}
}

// Pending is the untyped future result of [Shard.Do]. [Call] is its typed form.
type Pending struct{ c *call }

// Ready reports whether Await would return without blocking.
func (p Pending) Ready() bool {
	p.c.mu.Lock()
	defer p.c.mu.Unlock()
	return p.c.done
}

// Await blocks until the operation replies or ctx is done. Canceling ctx does not cancel the
// operation.
func (p Pending) Await(ctx context.Context) (any, error) {
	c := p.c
	c.mu.Lock()
	if !c.done {
		if c.ready == nil {
			c.ready = make(chan struct{})
		}
		ready := c.ready
		c.mu.Unlock()
		select {
		case <-ready:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		c.mu.Lock()
	}
	defer c.mu.Unlock()
	return c.value, c.err
}

// callList is an unordered, doubly linked list of calls.
type callList struct{ head *call }

func (l *callList) add(c *call) {
	c.next = l.head
	if l.head != nil {
		l.head.prev = c
	}
	l.head = c
}

// remove unlinks c. It does nothing if c is not in the list.
func (l *callList) remove(c *call) {
	switch {
	case c.prev != nil:
		c.prev.next = c.next
	case l.head == c:
		l.head = c.next
	default:
		return
	}
	if c.next != nil {
		c.next.prev = c.prev
	}
	c.next = nil
	c.prev = nil
}

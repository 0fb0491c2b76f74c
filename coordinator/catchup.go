package coordinator

import (
	"context"
	"maps"
	"slices"
	"time"
)

// Loaded returns the shards once those that are loading have finished.
func (h *Host[M]) Loaded(ctx context.Context) ([]*Shard[M], error) {
	for {
		h.mu.Lock()
		changed := h.changed
		busy := slices.ContainsFunc(slices.Collect(maps.Values(h.hosted)),
			func(e *hosted[M]) bool { return e.state == loading })
		h.mu.Unlock()
		if !busy {
			shards, _ := h.Shards()
			return shards, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// CatchUp runs the timers that a jump of the clock has made due, and blocks until their records are
// committed.
func (s *Shard[M]) CatchUp(ctx context.Context) error {
	tick := func(m M, now time.Time, to Token) Output {
		s.armed = time.Time{} // the timer was set before the jump
		if due := m.Deadline(); due.IsZero() || due.After(now) {
			return to.Reply(false)
		}
		return Output{Next: []Step{m.Tick, func(time.Time) Output { return to.Reply(true) }}}
	}
	for ctx.Err() == nil {
		if more, err := Submit[bool](s, tick).Await(ctx); !more {
			return err
		}
	}
	return ctx.Err()
}

package groupcoordinator

import (
	"context"
	"sync"
	"time"

	"oncelog/coordinator"
)

// A task is an effect that runs outside the shard and may block until ctx ends, at the latest with
// the shard. It must not touch the machine. Its result is an operation, which is queued on the same
// shard. A group limits its own tasks.
type task func(ctx context.Context) func(m *Machine, now time.Time) coordinator.Output

// A computation is a task that only uses the CPU. Few of them run at a time.
type computation task

// Background runs the effects of a node's machines. It is safe for concurrent use.
type Background struct {
	ctx     context.Context
	cancel  context.CancelFunc
	slots   chan struct{} // one slot per running computation; further computations wait
	running sync.WaitGroup
}

// NewBackground returns a Background that runs up to threads computations at a time.
func NewBackground(threads int) *Background {
	b := &Background{slots: make(chan struct{}, threads)}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// Run starts the effects of s and returns. It is the host's [coordinator.Options].Effects.
func (b *Background) Run(s *Shard, effects []any) {
	for _, e := range effects {
		b.running.Go(func() {
			switch e := e.(type) {
			case task:
				ctx, stop := coordinator.While(b.ctx, s.Done, func() bool { return !s.Ended() })
				defer stop()
				s.Tell(e(ctx))
			case computation:
				b.slots <- struct{}{}
				op := e(b.ctx)
				<-b.slots
				s.Tell(op)
			}
		})
	}
}

// Close cancels the running effects and waits for them. The host must be closed first.
func (b *Background) Close() {
	b.cancel()
	b.running.Wait()
}

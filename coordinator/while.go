package coordinator

import (
	"context"
	"time"
)

// watchDelay spares most requests the goroutine of While.
const watchDelay = 10 * time.Millisecond

// While returns a context that is canceled once holds reports false. It calls holds after a few
// milliseconds, and after each later notification from changed. The caller must call stop, which
// waits for the last call.
//
// A request to a paused or unreachable leader uses it to end as soon as the leader is replaced.
func While(
	ctx context.Context, changed func() <-chan struct{}, holds func() bool,
) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	timer := time.AfterFunc(watchDelay, func() {
		defer close(done)
		defer cancel()
		for next := changed(); holds(); next = changed() {
			select {
			case <-next:
			case <-ctx.Done():
				return
			}
		}
	})
	return ctx, func() {
		cancel()
		if !timer.Stop() {
			<-done
		}
	}
}

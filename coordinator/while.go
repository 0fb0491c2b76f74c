package coordinator

import "context"

// While returns a context that is canceled once holds reports false. It calls holds now and after
// each notification from changed. The caller must call stop, which waits for the last call.
//
// A request to a paused or unreachable leader uses it to end as soon as the leader is replaced.
func While(
	ctx context.Context, changed func() <-chan struct{}, holds func() bool,
) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		for next := changed(); holds(); next = changed() {
			select {
			case <-next:
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() {
		cancel()
		<-done
	}
}

package coordinator

import (
	"context"
	"sync/atomic"
)

// ShareBarrier returns a read barrier whose concurrent callers share the calls to barrier. Each
// caller returns after a successful call that began after its own.
func ShareBarrier(barrier func(context.Context) error) func(context.Context) error {
	var begun atomic.Int64
	var passed int64 // the last round that succeeded; guarded by slot
	slot := make(chan struct{}, 1)
	return func(ctx context.Context) error {
		arrived := begun.Load()
		select {
		case slot <- struct{}{}:
			defer func() { <-slot }()
		case <-ctx.Done():
			return ctx.Err()
		}
		if passed > arrived {
			return nil
		}
		round := begun.Add(1)
		if err := barrier(ctx); err != nil {
			return err
		}
		passed = round
		return nil
	}
}

package sleep

import (
	"context"
	"time"
)

// For blocks until d has passed or ctx is done. It reports whether ctx is still live.
func For(ctx context.Context, d time.Duration) bool { return OrWake(ctx, d, nil, nil) }

// OrWake is like [For], but also returns when it receives from either channel. A channel may be
// nil.
func OrWake(ctx context.Context, d time.Duration, wake, changed <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-changed:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

package background

import (
	"context"
	"math"
	"sync"
	"time"
)

// Throttle limits a rate of bytes. It is safe for concurrent use.
type Throttle struct {
	mu        sync.Mutex
	rate      float64   // bytes per second; math.MaxFloat64 for no limit
	busyUntil time.Time // when all reservations so far have elapsed
}

// minThrottlePause is the shortest pause taken. Shorter ones accumulate.
const minThrottlePause = 10 * time.Millisecond

// SetRate changes the limit.
func (t *Throttle) SetRate(bytesPerSecond float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rate = max(1, bytesPerSecond)
}

// Wait blocks until the bytes may be read or written. It returns an error if ctx is canceled.
func (t *Throttle) Wait(ctx context.Context, bytes int) error {
	pause := t.reserve(bytes, time.Now())
	if pause < minThrottlePause {
		return nil
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// reserve accounts for bytes and returns how long to wait.
func (t *Throttle) reserve(bytes int, now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate == 0 || t.rate == math.MaxFloat64 {
		return 0
	}
	if t.busyUntil.Before(now) {
		t.busyUntil = now
	}
	cost := min(float64(bytes)/t.rate*float64(time.Second), float64(time.Hour))
	t.busyUntil = t.busyUntil.Add(time.Duration(cost))
	return t.busyUntil.Sub(now)
}

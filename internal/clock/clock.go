package clock

import (
	"sync/atomic"
	"time"
)

// A Clock runs ahead of real time by an offset that only grows. A nil Clock is real time. It is
// safe for concurrent use.
type Clock struct{ offset atomic.Int64 }

// Advance moves c forward.
func (c *Clock) Advance(d time.Duration) { c.offset.Add(int64(d)) }

// Offset returns how far c is ahead of real time.
func (c *Clock) Offset() time.Duration {
	if c == nil {
		return 0
	}
	return time.Duration(c.offset.Load())
}

// Now returns the current time. Like [time.Now], it has a monotonic reading.
func (c *Clock) Now() time.Time { return c.At(time.Now()) }

// At converts a real time to the time of c.
func (c *Clock) At(real time.Time) time.Time {
	if c == nil {
		return real
	}
	return real.Add(c.Offset())
}

// Until returns the real duration until c reaches t, assuming that c does not jump.
func (c *Clock) Until(t time.Time) time.Duration { return t.Sub(c.Now()) }

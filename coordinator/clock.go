package coordinator

import "time"

// Clock is the time line of a machine's deadlines: milliseconds since its load, on the monotonic
// clock. A step of the wall clock does not move it. Readings are soft state; records hold dates.
type Clock struct{ start time.Time }

// StartClock returns a clock that reads 0 at now.
func StartClock(now time.Time) Clock { return Clock{now} }

// Started reports whether c is not the zero Clock.
func (c Clock) Started() bool { return !c.start.IsZero() }

// Millis returns the reading at now.
func (c Clock) Millis(now time.Time) int64 { return now.Sub(c.start).Milliseconds() }

// Time returns the time at which c has a reading. It is for comparison with time.Now, not a date.
func (c Clock) Time(millis int64) time.Time {
	return c.start.Add(time.Duration(millis) * time.Millisecond)
}

// Loaded returns the reading for a date in a loaded record. A date after the load counts as the
// time of the load: the wall clock was set back, or another node's was ahead.
func (c Clock) Loaded(unixMillis int64) int64 {
	return min(max(unixMillis, 0)-c.start.UnixMilli(), 0)
}

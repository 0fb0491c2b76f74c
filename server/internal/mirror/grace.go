package mirror

import "time"

// maxClockStep is the largest correction of the wall clock that may shorten a grace period.
const maxClockStep = time.Minute

// A graceClock decides when the wall clock is trusted to end a grace period. It is pure.
type graceClock struct {
	origin time.Time     // the wall clock's time less the uptime
	jumped time.Duration // the uptime when origin has last moved, or 0
}

// expiry returns the time up to which a grace period that has begun then is over. It takes the time
// of the wall clock, and the director's uptime by the monotonic clock.
func (c *graceClock) expiry(now time.Time, uptime, grace time.Duration) time.Time {
	origin := now.Round(0).Add(-uptime)
	if !c.origin.IsZero() && origin.Sub(c.origin) > maxClockStep {
		c.jumped = uptime
	}
	c.origin = origin
	// The clock may be wrong after a start. After a jump, no earlier deletion has a known age.
	if uptime < min(grace, time.Hour) || c.jumped > 0 && uptime-c.jumped < grace {
		return time.Time{}
	}
	return now.Add(-grace)
}

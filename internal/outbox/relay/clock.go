package relay

import "time"

// maxClockLag is how far the relay's clock may be behind the brokers'.
const maxClockLag = 10 * time.Minute

// A brokerClock is the time in a marker that a broker has just written.
type brokerClock struct {
	told time.Time // zero if it is unknown
	at   time.Time // when the relay has read it, with a monotonic reading
}

// stamp returns the timestamp for a record. Retention might delete it at once if it had the time of
// a relay whose clock is behind.
func (c brokerClock) stamp(now time.Time) time.Time {
	if theirs := c.told.Add(now.Sub(c.at)); !c.told.IsZero() && theirs.Sub(now) > maxClockLag {
		return theirs
	}
	return now
}

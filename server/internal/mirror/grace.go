package mirror

import (
	"time"

	"oncelog/cluster"
)

const (
	graceSetting = "mirror.deleted.topic.retention.ms"
	// maxClockStep is the largest correction of the wall clock that may shorten a grace period.
	maxClockStep = time.Minute
	// maxClockGap is the longest time between two directors that counts towards a grace period. A
	// longer one cannot be told from a jump of the clock.
	maxClockGap = time.Hour
)

// grace returns the grace period. It is the longest that any node has, so that it does not depend
// on which node directs.
func (l *link) grace() time.Duration {
	return max(l.node.Duration(graceSetting), l.memory().Grace)
}

// graceIn returns the grace period that the metadata has, also after a promotion.
func (l *link) graceIn(im *cluster.Image) time.Duration {
	if im.Mirror().Phase > cluster.Copying {
		return planOf(im).Grace
	}
	return l.memoryOf(im.Mirror()).Grace
}

// graceAfter returns the grace period after a poll. A node that has not answered may have the last.
func (c *nodeStates) graceAfter(last time.Duration) (grace time.Duration) {
	for _, b := range c.im.Brokers() {
		a := c.nodes[b.ID]
		if a == nil || a.Settings == nil {
			grace = max(grace, last)
		} else {
			grace = max(grace, a.Grace)
		}
	}
	return grace
}

// A graceClock decides when the wall clock is trusted to end a grace period. It is pure. Its
// methods take the time of the wall clock, and the director's uptime by the monotonic clock.
type graceClock struct {
	origin time.Time // the wall clock's time less the uptime
	// steady is the uptime since which origin has not moved ahead. It is negative if an earlier
	// director has watched the clock too.
	steady time.Duration
}

// resumeClock returns the clock of a director that began at a time. Its predecessor has last read
// the wall clock at seen, and has then watched it for some time.
func resumeClock(began, seen time.Time, watched time.Duration) graceClock {
	c := graceClock{origin: began.Round(0)}
	if began.Sub(seen) <= maxClockGap {
		c.steady = -watched
	}
	return c
}

// watched returns for how long the directors have seen the wall clock run without a jump.
func (c *graceClock) watched(now time.Time, uptime time.Duration) time.Duration {
	origin := now.Round(0).Add(-uptime)
	if origin.Sub(c.origin) > maxClockStep {
		c.steady = uptime
	}
	c.origin = origin
	return uptime - c.steady
}

// expiry returns the time up to which a grace period that has begun then is over.
func (c *graceClock) expiry(now time.Time, uptime, grace time.Duration) time.Time {
	// No deletion from before a jump has a known age. The wait after a start makes up for a gap.
	if c.watched(now, uptime) < grace || uptime < min(grace, maxClockGap) {
		return time.Time{}
	}
	return now.Add(-grace)
}

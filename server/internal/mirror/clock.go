package mirror

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

// Records age by the source's clock. On a node whose clock is ahead of it, compaction would take
// young records, any deletion of the source would pass for retention, and a promotion would expire
// what the source keeps. The source tells its time in DescribeQuorum.

// A node's clock may be ahead of the source's by the outageFraction of any topic's limit of ages,
// within these bounds. A busy source causes an error of seconds.
const (
	minClockLead = 10 * time.Second
	maxClockLead = time.Hour
)

// A sourceClock is the director's last reading of the source's time.
type sourceClock struct {
	asked time.Time // zero before the source has answered or refused
	told  time.Time // zero if it has never told
	at    time.Time // when it has told that, with a monotonic reading
}

// now returns the source's time, or zero if that is unknown.
func (c sourceClock) now() time.Time {
	if c.told.IsZero() {
		return time.Time{}
	}
	return c.told.Add(time.Since(c.at))
}

// readClock asks for the source's time once in probeInterval, in each pass of a cutover, and while
// a node is ahead.
func (d *director) readClock(c *settingsCopy) {
	c.found.problems = append(c.found.problems, d.ahead...)
	if !d.needsStable && d.ahead == nil && time.Since(d.clock.asked) < probeInterval {
		return
	}
	q, err := d.link.source.describeQuorum(c.ctx, c.layout.from)
	if _, refused := errors.AsType[*kerr.Error](err); err != nil && !refused &&
		!errors.Is(err, errTooOld) {
		return
	}
	d.clock.asked = time.Now()
	for _, voter := range q.CurrentVoters {
		if err == nil && voter.ReplicaID == q.LeaderID && voter.LastFetchTimestamp > 0 {
			d.clock.told = time.UnixMilli(voter.LastFetchTimestamp)
			d.clock.at = d.clock.asked
		}
	}
}

// leadOf returns by how much this node's clock is ahead of a time, or 0 if that is harmless.
func (l *link) leadOf(source time.Time) time.Duration {
	lead := time.Since(source)
	if source.IsZero() || lead <= minClockLead {
		return 0
	}
	if lead > maxClockLead {
		return lead
	}
	im := l.node.Image()
	for t := range im.Topics() {
		if t.Internal || t.Name == cluster.MirrorSamples {
			continue
		}
		cfg := l.node.Config().Topic(im.Config(kmsg.ConfigResourceTypeTopic, t.Name))
		for _, limit := range ageLimits(cfg) {
			if lead.Milliseconds() > limit.value/outageFraction {
				return lead
			}
		}
	}
	return 0
}

// leadText is coarse, because each change of it is an entry of the metadata.
func leadText(lead time.Duration) string {
	if lead > 2*time.Hour {
		return fmt.Sprintf("%.0f hours", lead.Hours())
	}
	return lead.Round(minClockLead).String()
}

// clocksAhead names the nodes whose clocks are ahead of the source's.
func (c *nodeStates) clocksAhead() (list notes) {
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		if lead := c.nodes[id].Lead; lead > 0 {
			list.add("", -1, fmt.Sprintf("the clock of node %d is %s ahead of the "+
				"source's, so its retention would delete records too early: correct one of them",
				id, leadText(lead)))
		}
	}
	return list
}

// clocksAhead returns the result of the last poll, or an earlier director's if this one has never
// reached the source.
func (d *director) clocksAhead(m *memory) notes {
	if d.clock.asked.IsZero() {
		return m.Ahead
	}
	return d.ahead
}

package mirror

import (
	"fmt"

	"oncelog/cluster"
)

// A leader goes on copying while too few replicas are in sync, because the source has committed
// those records. If that leader fails, its successor lacks them and gets them from the source.
// Without the source, only the former leader has them, and it sets them aside when it returns. So
// the mirror remembers such ends until the high watermark has passed them.

// truncatedEnds returns the ends that this node's replicas have had before a truncation, and have
// not reached again.
func (m *Mirror) truncatedEnds() (ends []position) {
	for replica := range m.link.replicas.All() {
		if end := replica.Mirror().TruncatedEnd(); end > 0 && end > replica.Offsets().End {
			ends = append(ends, position{keyOf(replica.TopicID(), replica.Index()), end})
		}
	}
	return ends
}

// unreplicatedAfter returns the ends to remember after a poll. The end of a leader that is still
// copying is raised only when its lead has doubled, because each change is an entry of the
// metadata. It is pure.
func unreplicatedAfter(last readyEnds, copies []copyState, nodes map[int32]*answer) readyEnds {
	next := readyEnds{}
	truncated := longest(nodes, func(a *answer) []position { return a.Truncated })
	for _, c := range copies {
		end := max(last.of(c.key), truncated[c.key].end)
		if c.state != nil && c.Alone && c.End-c.HW > 2*(end-c.HW) {
			end = c.End
		}
		if end > 0 && !cluster.IsInternal(c.topic) && (c.state == nil || c.HW < end) {
			next.raise(c.key, end)
		}
	}
	return next
}

// nameUnreplicated names the logs that are shorter than a replica has been.
func nameUnreplicated(ends readyEnds, copies []copyState) (list notes) {
	for _, c := range copies {
		if c.state != nil && ends.of(c.key) > max(c.end(), c.ReadyEnd) {
			list.add(c.topic, c.key.Index, fmt.Sprintf("it lacks at least the offsets %d to %d, "+
				"which only a former leader has copied. That node sets them aside in .truncated",
				c.end(), ends.of(c.key)-1))
		}
	}
	return list
}

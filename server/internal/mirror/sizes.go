package mirror

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The source may have compacted a topic while the mirror saw neither that nor the setting. Both
// logs then have the same offsets, and only their sizes differ.

// A measurement is the last comparison of the sizes.
type measurement struct {
	time    time.Time
	repeats bool            // a copy has lagged, so the next pass measures again
	whole   map[string]bool // the ids of the topics that are known to be no smaller on the source
	failed  time.Time       // the first pass that has failed since; zero if there is none
	// matched says when each topic was last whole. An outage ends that.
	matched map[string]time.Time
}

// after returns the measurement with what the last one still shows.
func (m measurement) after(last measurement) measurement {
	m.matched = map[string]time.Time{}
	for id, whole := range m.whole {
		if whole {
			m.matched[id] = m.time
		} else if last.matches(id, m.time) {
			m.matched[id] = last.matched[id]
		}
	}
	return m
}

// matches reports whether the mirror has watched a topic's settings since its size was the
// source's. Otherwise the source may have compacted it.
func (m measurement) matches(topicID string, now time.Time) bool {
	return m.failed.IsZero() && now.Sub(m.matched[topicID]) < 2*probeInterval
}

// findShrunk returns the ids of the topics that are smaller on the source. It looks once in
// probeInterval, for a cutover, after a failed pass, and until the copies have caught up.
func (d *director) findShrunk(c *settingsCopy) (ids []string) {
	last := d.measurement
	if !d.needsStable && !last.repeats && last.failed.IsZero() &&
		time.Since(last.time) < probeInterval {
		return nil
	}
	began := time.Now()
	defer func() { d.waited += time.Since(began) }() // It must not delay the next pass.
	request := d.newPoll(d.ledger)
	request.Sizes = true
	copies := d.pollAll(c.ctx, request).copies()
	measured := slices.DeleteFunc(slices.Clone(copies), func(each copyState) bool {
		return !each.isMeasurable() || each.OwnBytes == 0 || c.tiered[each.topic]
	})
	sizes := c.link.source.sizes(c.ctx, c.layout, measured)
	// The sizes come first, so a deletion that has reduced one is seen.
	var names []string
	for _, each := range copies {
		if size, told := sizes[each.key]; told && each.isMeasurable() && size < each.OwnBytes {
			names = append(names, each.topic)
		}
	}
	starts := offsets{}
	names = slices.Compact(names)
	if c.link.source.readOffsets(c.ctx, c.layout, names, asConsumer, earliest, starts) != nil {
		starts = nil
	}
	d.measurement, ids = compareSizes(copies, sizes, starts)
	d.measurement.time = began
	d.measurement = d.measurement.after(last)
	if c.ctx.Err() != nil { // A promotion has interrupted the pass, and needs a whole result.
		d.measurement = last
	}
	return ids
}

// isMeasurable reports whether a copy has the source's bytes, unless the source has compacted them.
// A compacted copy shrinks by itself.
func (c copyState) isMeasurable() bool { return c.state != nil && c.Agreed && !c.Compacted }

// compareSizes judges what the source has told. It has the starts of the logs that are smaller.
func compareSizes(
	copies []copyState, sizes map[key]int64, starts offsets,
) (m measurement, shrunk []string) {
	m.whole = map[string]bool{}
	for _, c := range copies {
		size, told := sizes[c.key]
		whole := false
		switch {
		case c.state == nil, c.Compacted, c.OwnBytes < 0, c.Stopped:
		case c.Agreed && told && size < c.OwnBytes:
			// A copy that lags behind a deletion is larger for that.
			if starts.has(c.key) && starts.of(c.key) <= c.Start {
				shrunk = append(shrunk, c.key.Topic)
			} else {
				m.repeats = m.repeats || c.Problem == ""
			}
		case !c.Agreed || c.Lag > comparisonTime: // It is smaller for that.
			m.repeats = m.repeats || c.Problem == ""
		default:
			whole = told || c.OwnBytes == 0
		}
		m.whole[c.key.Topic] = whole && (c.key.Index == 0 || m.whole[c.key.Topic])
	}
	return m, shrunk
}

// checkMeasured repeats the attempt if the copies have caught up only after the measurement.
func (c *cutover) checkMeasured() notes {
	if c.director.measurement.repeats {
		return notes{{Text: "the sizes of its logs have not been compared with the source yet"}}
	}
	return nil
}

// sizes asks the leaders. It leaves out what they do not tell, and has only the local part of a
// tiered log.
func (s *source) sizes(ctx context.Context, l *layout, copies []copyState) map[key]int64 {
	led := map[int32]map[string][]int32{}
	for _, each := range copies {
		from := l.topics[each.topic]
		if from.id.String() != each.key.Topic || int(each.key.Index) >= len(from.leaders) {
			continue
		}
		leader := from.leaders[each.key.Index]
		if led[leader] == nil {
			led[leader] = map[string][]int32{}
		}
		led[leader][each.topic] = append(led[leader][each.topic], each.key.Index)
	}
	sizes := map[key]int64{}
	for _, leader := range slices.Sorted(maps.Keys(led)) {
		req := new(kmsg.DescribeLogDirsRequest)
		for _, name := range slices.Sorted(maps.Keys(led[leader])) {
			req.Topics = append(req.Topics,
				kmsg.DescribeLogDirsRequestTopic{Topic: name, Partitions: led[leader][name]})
		}
		resp, err := ask[*kmsg.DescribeLogDirsResponse](ctx, s, l.brokers[leader], req)
		for i := 0; err == nil && i < len(resp.Dirs); i++ {
			for _, t := range resp.Dirs[i].Topics {
				for _, p := range t.Partitions {
					k := keyOf(l.topics[t.Topic].id, p.Partition)
					sizes[k] = max(sizes[k], p.Size)
				}
			}
		}
	}
	return sizes
}

// uncompactedTopics names the topics whose earlier records the mirror would keep for good.
func (c *nodeStates) uncompactedTopics(m *memory) (list notes) {
	for _, each := range c.copies() {
		if each.key.Index == 0 && each.state != nil && !each.Compacted &&
			m.Diverged[each.key.Topic] == nil && slices.Contains(m.Uncompacted, each.key.Topic) {
			list.add(each.topic, -1, "its compaction on the source. The mirror keeps the earlier "+
				"records, which its readers get, unless you start a new mirror")
		}
	}
	return list
}

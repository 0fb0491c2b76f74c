package mirror

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The source may have compacted a topic while the mirror saw neither that nor the setting. Both
// logs then have the same offsets, and only their sizes differ.

// findShrunk returns the ids of the topics that are smaller on the source. It looks once in
// probeInterval, for a cutover, after a failed pass, and until the copies have caught up.
func (d *director) findShrunk(c *settingsCopy) (ids []string) {
	if !d.needsStable && !d.unmeasured && d.settingsErr == nil &&
		time.Since(d.measured) < probeInterval {
		return nil
	}
	d.measured = time.Now()
	defer func() { d.waited += time.Since(d.measured) }() // It must not delay the next pass.
	request := d.newPoll(d.ledger)
	request.Sizes = true
	polled := d.pollAll(c.ctx, request)
	// A copy that lags is smaller for that.
	d.unmeasured = slices.ContainsFunc(polled.copies(), func(each copyState) bool {
		return each.state != nil && each.Problem == "" && !each.Compacted &&
			(!each.Agreed || each.Lag > comparisonTime)
	})
	// A compacted copy shrinks by itself, and one that lags behind a deletion is larger for that.
	copies := slices.DeleteFunc(polled.copies(), func(each copyState) bool {
		return each.state == nil || each.OwnBytes == 0 || each.Compacted || !each.Agreed
	})
	if len(copies) == 0 {
		return nil
	}
	sizes := c.sourceSizes(copies)
	// The sizes come first, so a deletion that has reduced one is seen.
	var names []string
	for _, each := range copies {
		if size, told := sizes[each.key]; told && size < each.OwnBytes {
			names = append(names, each.topic)
		}
	}
	starts := offsets{}
	names = slices.Compact(names)
	if c.link.source.readOffsets(c.ctx, c.layout, names, asConsumer, earliest, starts) != nil {
		return nil
	}
	for _, each := range copies {
		size, told := sizes[each.key]
		if told && size < each.OwnBytes && starts.has(each.key) &&
			starts.of(each.key) <= each.Start {
			ids = append(ids, each.key.Topic)
		}
	}
	return ids
}

// checkMeasured repeats the attempt if the copies have caught up only after the measurement.
func (c *cutover) checkMeasured() notes {
	if c.director.unmeasured {
		return notes{{Text: "the sizes of its logs have not been compared with the source yet"}}
	}
	return nil
}

// sourceSizes asks the leaders. It leaves out what they do not tell, and the tiered topics, whose
// logs are only in part on the disks.
func (c *settingsCopy) sourceSizes(copies []copyState) map[key]int64 {
	led := map[int32]map[string][]int32{}
	for _, each := range copies {
		from := c.layout.topics[each.topic]
		if from.id.String() != each.key.Topic || int(each.key.Index) >= len(from.leaders) ||
			c.tiered[each.topic] {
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
		resp, err := ask[*kmsg.DescribeLogDirsResponse](c.ctx, c.link.source,
			c.layout.brokers[leader], req)
		for i := 0; err == nil && i < len(resp.Dirs); i++ {
			for _, t := range resp.Dirs[i].Topics {
				for _, p := range t.Partitions {
					k := keyOf(c.layout.topics[t.Topic].id, p.Partition)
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
			slices.Contains(m.Uncompacted, each.key.Topic) {
			list.add(each.topic, -1, "its compaction on the source. The mirror keeps the earlier "+
				"records, which its readers get, unless you start a new mirror")
		}
	}
	return list
}

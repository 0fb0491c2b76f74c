package mirror

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/partition"
)

// A mirror compacts later than its source, so a compacted log may be above its retention.bytes only
// here. From the promotion on, retention would delete live keys before the cleaner has run. The
// same holds for a log that clients soon fill, one whose compaction is postponed, and one that only
// the source has compacted before its policy changed. An unmeasured log may be such a one.

const sizeSetting = "retention.bytes"

// measure returns two sizes of a log. Retention removes the segment with the log's start if the
// size behind that segment reaches the limit. own counts the batches from the start on.
func measure(replica *partition.Partition) (behindFirst, own int64) {
	f, _ := replica.Space().Footprint(time.Now()) // A replica that is offline reports that itself.
	for _, s := range f.Segments {
		if s.Base > f.Start {
			behindFirst += s.Size
		}
	}
	return behindFirst, replica.Mirror().Size()
}

// noteUncompacted remembers a compaction that the mirror may never repeat. m must not be shared.
func (m *memory) noteUncompacted(im *cluster.Image, shrunk []string) {
	ids := slices.Concat(m.Uncompacted, shrunk)
	for id, p := range m.Postponed {
		if compacts(p.Compaction) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	m.Uncompacted = slices.DeleteFunc(slices.Compact(ids),
		func(id string) bool { return im.TopicByID(parseIDs([]string{id})[0]) == nil })
}

// liftSizeLimits makes a promotion remove the size limit of each such topic, and names the topic.
// It judges a topic in postponed by those settings, because its user is told to apply them. whole
// is measurement.whole, which counts only within a cutover.
func (d *director) liftSizeLimits(
	polled *nodeStates, postponed map[string]map[string]string, whole map[string]bool,
	result *decision,
) (list notes) {
	l := d.link
	remembered := l.memoryOf(polled.im.Mirror())
	largest := map[string]int64{}
	compacted := map[string]bool{}
	for _, c := range polled.copies() {
		if c.state != nil && !cluster.IsInternal(c.topic) {
			largest[c.topic] = max(largest[c.topic], c.Bytes)
			compacted[c.topic] = compacted[c.topic] || c.Compacted ||
				slices.Contains(remembered.Uncompacted, c.key.Topic)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(largest)) {
		t := polled.im.Topic(name)
		settings, isPostponed := postponed[name]
		if !isPostponed {
			settings = result.settingsOf(t)
		}
		cfg := l.node.Config().Topic(settings)
		id := keyOf(t.ID, 0).Topic
		staysPostponed := remembered.Postponed[id] != nil
		limited := cfg.CleanupDelete && cfg.RetentionBytes >= 0 && !slices.Contains(result.drop, id)
		if !limited {
			continue
		}
		isNear := largest[name] >= max(cfg.RetentionBytes/2, 1)
		// The source's retention keeps no log that large, so the log is smaller there by now.
		isBeyond := largest[name]-cfg.RetentionBytes > int64(cfg.SegmentBytes)
		var text, when string
		switch {
		case (cfg.CleanupCompact || compacted[name]) && (isNear || staysPostponed):
			text = "it may not be compacted as far as on the source"
			when = "Once it is"
		case isNear && !whole[id], isBeyond:
			text = "the source may keep its oldest records in less room"
			when = "If they may go"
		default:
			continue
		}
		result.set(t, sizeSetting, "-1")
		list.addDetailed(name, text+", so its size limit is removed here",
			fmt.Sprintf("%s, set %s=%d again", when, sizeSetting, cfg.RetentionBytes))
	}
	return list
}

package mirror

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"oncelog/cluster"
)

// Settings that compact more delete records, and may be a mistake that the source undoes. So they
// get the grace period of a deleted topic. Meanwhile the topic has a compaction lag that keeps all
// it has kept, which is in the metadata and so holds on every replica and after a forced promotion.

const (
	policySetting = "cleanup.policy"
	lagSetting    = "min.compaction.lag.ms"
	centuryMillis = "3153600000000"
)

// effective returns a topic's values of keepingDefaults.
func effective(settings, defaults map[string]string) map[string]string {
	values := maps.Clone(defaults)
	maps.Copy(values, settings)
	return values
}

func compacts(values map[string]string) bool {
	return keepingMore(policySetting, values[policySetting], "compact") != ""
}

// compactsMore reports whether the effective settings a remove records that b keep.
func compactsMore(a, b map[string]string) bool {
	return compacts(a) && (!compacts(b) || keepsLess(lagSetting, a[lagSetting], b[lagSetting]))
}

// withoutCompaction returns the source's settings, changed to compact no more than the mirror's own
// effective ones.
func withoutCompaction(source, own map[string]string) map[string]string {
	result := maps.Clone(source)
	result[lagSetting] = centuryMillis
	if compacts(own) {
		result[lagSetting] = own[lagSetting]
	}
	result["max.compaction.lag.ms"] = strconv.FormatInt(math.MaxInt64, 10)
	return result
}

// postpone returns the settings that an existing topic gets instead of the source's.
func (c *settingsCopy) postpone(t cluster.MirroredTopic, own map[string]string) map[string]string {
	defaults := c.link.ownDefaults()
	current := effective(own, defaults)
	id := keyOf(t.ID, 0).Topic
	since, begun := c.link.memory().Postponed[id]
	if !begun {
		since = time.Now().UTC()
	}
	if !compactsMore(effective(t.Configs, defaults), current) ||
		time.Since(since) >= c.link.node.Duration(graceSetting) {
		return t.Configs
	}
	c.postponed[id] = since
	c.found.postponed = append(c.found.postponed, t)
	return withoutCompaction(t.Configs, current)
}

// postponements describes the topics whose compaction is postponed. outcome takes the time at
// which that has begun, and says what follows.
func (m *memory) postponements(im *cluster.Image, outcome func(time.Time) string) (list notes) {
	for _, id := range slices.Sorted(maps.Keys(m.Postponed)) {
		if t := im.TopicByID(parseIDs([]string{id})[0]); t != nil {
			list.add(t.Name, -1, "the source has begun to compact more of it; "+
				outcome(m.Postponed[id]))
		}
	}
	return list
}

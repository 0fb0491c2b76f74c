package mirror

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"oncelog/cluster"
)

// Settings that keep less delete records, and may be a mistake that the source undoes. So they get
// the grace period of a deleted topic. Meanwhile the topic has the source's cleanup policy, with
// limits that keep all it has kept. They are in the metadata, and so hold on every replica and
// after a forced promotion. A return to the earlier policy waits too, because records may have been
// written for the other one.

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

// retentionLimit returns the effective value of retention.ms or retention.bytes.
func retentionLimit(values map[string]string, name string) string {
	if keepingMore(policySetting, values[policySetting], "delete") == "" {
		return "-1"
	}
	return values[name]
}

// earlierLimits returns the settings with which the effective settings of the source would remove
// no more than the mirror's own.
func earlierLimits(source, own map[string]string) map[string]string {
	limits := map[string]string{}
	for _, name := range []string{"retention.bytes", "retention.ms"} {
		limit := retentionLimit(own, name)
		if keepsLess(name, retentionLimit(source, name), limit) {
			limits[name] = limit
		}
	}
	if compactsMore(source, own) {
		limits[lagSetting] = centuryMillis
		if compacts(own) {
			limits[lagSetting] = own[lagSetting]
		}
		limits["max.compaction.lag.ms"] = strconv.FormatInt(math.MaxInt64, 10)
	}
	return limits
}

func compactionOf(values map[string]string) map[string]string {
	return map[string]string{policySetting: values[policySetting], lagSetting: values[lagSetting]}
}

// keepingAll returns settings with limits that remove nothing.
func keepingAll(values map[string]string) map[string]string {
	none := map[string]string{policySetting: ""}
	return effective(earlierLimits(values, none), values)
}

// A postponement is the grace period for settings that keep less. Other values get a new one.
type postponement struct {
	Since time.Time `json:"since"`
	// Values has the source's values of keepingDefaults, and is empty while those are unknown.
	Values string `json:"values"`
	// Compaction has the source's last known policy and lag, which the interim ones hide.
	Compaction map[string]string `json:"compaction"`
}

// postpone returns the settings that an existing topic gets instead of the source's.
func (c *settingsCopy) postpone(t cluster.MirroredTopic, own map[string]string) map[string]string {
	defaults := c.link.ownDefaults()
	source := effective(t.Configs, defaults)
	var values []string
	for _, name := range keepingDefaults {
		values = append(values, source[name])
	}
	id := keyOf(t.ID, 0).Topic
	p := c.link.memory().Postponed[id]
	if compactsMore(p.Compaction, source) {
		c.masked = append(c.masked, t.Name)
	}
	if text := strings.Join(values, " "); p.Values != text {
		p = postponement{Since: time.Now().UTC(), Values: text, Compaction: compactionOf(source)}
	}
	limits := earlierLimits(source, effective(own, defaults))
	if len(limits) == 0 {
		return t.Configs
	}
	c.postponed[id] = p // It ends only once the topic has the source's settings.
	if !p.Since.After(c.expiry) || c.link.node.Duration(graceSetting) == 0 {
		return t.Configs
	}
	c.found.postponed = append(c.found.postponed, t)
	return effective(limits, t.Configs)
}

// postponements describes the topics with postponed settings. outcome takes the time at which that
// has begun, and says what follows.
func (m *memory) postponements(im *cluster.Image, outcome func(time.Time) string) (list notes) {
	for _, id := range slices.Sorted(maps.Keys(m.Postponed)) {
		switch t := im.TopicByID(parseIDs([]string{id})[0]); {
		case t == nil:
		case m.Postponed[id].Values == "":
			list.add(t.Name, -1, "its settings on the source are unknown, so here its retention "+
				"and "+lagSetting+" keep all records")
		default:
			list.add(t.Name, -1, "the source keeps less of it than the mirror; "+
				outcome(m.Postponed[id].Since))
		}
	}
	return list
}

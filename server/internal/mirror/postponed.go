package mirror

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/prose"
)

// Settings that keep less delete records, and may be a mistake that the source undoes. So they get
// the grace period of a deleted topic. Meanwhile the topic has the source's cleanup policy, with
// limits that keep all it has kept. They are in the metadata, and so hold on every replica and
// after a promotion. A return to the earlier policy waits too, because records may have been
// written for the other one.

// A postponement is the grace period for settings that keep less. Other values get a new one.
type postponement struct {
	Since time.Time `json:"since"`
	// Values has the source's values of keepingDefaults, and is empty while those are unknown.
	Values string `json:"values"`
	// Compaction has the source's last known policy and lag, which the interim ones hide.
	Compaction map[string]string `json:"compaction"`
	// TombstoneMillis is the source's delete.retention.ms, and 0 while that is unknown.
	TombstoneMillis int64 `json:"tombstoneMs,omitempty"`
}

func compactionOf(values map[string]string) map[string]string {
	return map[string]string{policySetting: values[policySetting], lagSetting: values[lagSetting]}
}

// A limitChange is what the next settings of a copied topic depend on. Its methods are pure, and
// there is one for each thing that a pass may know about the source's settings.
type limitChange struct {
	own       map[string]string // the topic's settings here
	defaults  map[string]string // the values of keepingDefaults where settings lack them
	postponed *postponement     // nil if the topic has none
	now       time.Time
	expiry    time.Time // see director.expiry
	noGrace   bool
}

// A limitPlan is the decision about the settings of a copied topic.
type limitPlan struct {
	settings map[string]string
	// cautious is nil unless settings keep less than the topic's own. It replaces them while the
	// source is doubted; see doubts.go.
	cautious  map[string]string
	postponed *postponement
	waits     bool // settings keep more than the source's
	thins     bool // the source may have records in the gaps of its logs; see thinned.go
}

// follow is the step for a topic whose settings the source has told.
func (c limitChange) follow(source map[string]string) limitPlan {
	theirs := effective(source, c.defaults)
	own := effective(c.own, c.defaults)
	plan := limitPlan{settings: source}
	if limits := earlierLimits(theirs, own); len(limits) > 0 {
		plan.postponed = c.postponementFor(theirs) // It ends once the topic has these values.
		plan.waits = plan.postponed.Since.After(c.expiry) && !c.noGrace
		if plan.waits {
			plan.settings = effective(limits, source)
		}
	}
	if safe := keepingBoth(plan.settings, c.own, c.defaults); !maps.Equal(safe, plan.settings) {
		plan.cautious = safe
	}
	// An interim lag hides that the source has compacted more before.
	plan.thins = compactsMore(own, effective(plan.settings, c.defaults)) ||
		c.postponed != nil && compactsMore(c.postponed.Compaction, theirs)
	return plan
}

// postponementFor returns the postponement for the source's effective settings.
func (c limitChange) postponementFor(source map[string]string) *postponement {
	var values []string
	for _, name := range keepingDefaults {
		values = append(values, source[name])
	}
	text := strings.Join(values, " ")
	if c.postponed != nil && c.postponed.Values == text {
		return c.postponed
	}
	millis, _ := strconv.ParseInt(source[tombstoneSetting], 10, 64) // Another text counts as 0.
	return &postponement{
		Since: c.now, Values: text, Compaction: compactionOf(source), TombstoneMillis: millis,
	}
}

// guard is like follow in a pass that has failed. Records are copied all the same. So if the
// source keeps more, or the fetchers rely on a value that has changed, the topic keeps all records.
func (c limitChange) guard(source map[string]string) limitPlan {
	own := effective(c.own, c.defaults)
	theirs := effective(source, c.defaults)
	relied := own[tombstoneSetting]
	if c.postponed != nil {
		relied = strconv.FormatInt(c.postponed.TombstoneMillis, 10)
	}
	if len(earlierLimits(own, theirs)) > 0 ||
		compacts(theirs) && keepsLess(tombstoneSetting, theirs[tombstoneSetting], relied) {
		return c.keepAll()
	}
	return limitPlan{settings: c.own, postponed: c.postponed}
}

// freeze is the step for a topic that the source has not described, such as a deleted one. No later
// default of either cluster is meant for it, so each default becomes a setting.
func (c limitChange) freeze() limitPlan {
	return limitPlan{settings: effective(c.own, c.defaults), postponed: c.postponed}
}

// keepAll is the step for a topic whose settings are unknown. It is still copied, and the source
// may keep all its records.
func (c limitChange) keepAll() limitPlan {
	own := effective(c.own, c.defaults)
	unknown := &postponement{Compaction: compactionOf(own)}
	if c.postponed != nil {
		unknown.Compaction = c.postponed.Compaction
	}
	return limitPlan{settings: keepingAll(own), postponed: unknown}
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
				outcome(m.Postponed[id].Since)+". New readers get the older records too")
		}
	}
	return list
}

// stillPostponed names the settings of the source that a cutover leaves to its user. They may be a
// mistake, and the mirror would have the last copy of what they remove.
func (r *decision) stillPostponed(
	source map[string]map[string]string, defaults map[string]string,
) (list notes) {
	for _, topic := range slices.Sorted(maps.Keys(source)) {
		own := effective(r.im.Config(kmsg.ConfigResourceTypeTopic, topic), defaults)
		theirs := effective(source[topic], defaults)
		_, isLifted := r.topics[topic] // Its size limit has an advice of its own.
		var changes []string
		for _, name := range slices.Sorted(maps.Keys(theirs)) {
			if own[name] != theirs[name] && (name != sizeSetting || !isLifted) {
				changes = append(changes, name+"="+theirs[name])
			}
		}
		if changes != nil {
			words := append([]string{"oncelog", "topic", "set", topic}, changes...)
			list.addDetailed(topic, "the source has begun to keep less of it, and this cluster "+
				"still keeps more", "Unless that was a mistake, run: "+prose.Command(words...))
		}
	}
	return list
}

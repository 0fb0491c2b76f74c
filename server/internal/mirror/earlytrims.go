package mirror

import (
	"maps"
	"strings"
	"time"
)

// trimSteps is how often a topic's entry may change in a grace period. Some topics are trimmed all
// the time, and each change is an entry of the metadata.
const trimSteps = 24

// An earlyTrim says when the source has last deleted records of a topic before their retention has
// ended. Only the leader's process notices that.
type earlyTrim struct {
	Kept   time.Time `json:"kept,omitzero"`
	Unkept time.Time `json:"unkept,omitzero"` // The mirror had no room.
}

// earlyTrims are by topic id. They are immutable.
type earlyTrims map[string]earlyTrim

// with returns the trims after a poll, without those that are older than the grace period.
func (t earlyTrims) with(copies []copyState, grace time.Duration, now time.Time) earlyTrims {
	later := func(stored, polled time.Time) time.Time {
		if polled.Sub(stored) > grace/trimSteps {
			stored = polled.UTC()
		}
		if now.Sub(stored) > grace {
			return time.Time{}
		}
		return stored
	}
	next := earlyTrims{}
	for _, c := range copies {
		trim, seen := next[c.key.Topic]
		if !seen {
			trim = t[c.key.Topic]
		}
		if c.state != nil {
			trim = earlyTrim{later(trim.Kept, c.Kept), later(trim.Unkept, c.Unkept)}
		}
		next[c.key.Topic] = trim
	}
	maps.DeleteFunc(next, func(_ string, trim earlyTrim) bool { return trim == earlyTrim{} })
	return next
}

// recordsAside returns the topics with records that only their old files have. It names the
// partitions whose leaders still know.
func recordsAside(copies []copyState, remembered *memory, grace time.Duration) (list notes) {
	now := time.Now()
	named := earlyTrims{}
	add := func(c copyState, index int32, trim earlyTrim) {
		all := named[c.key.Topic]
		if now.Sub(trim.Kept) < grace && (index >= 0 || all.Kept.IsZero()) {
			all.Kept = trim.Kept
			list.add(c.topic, index, "the source has deleted records before their retention has "+
				"ended; their files stay in .truncated or in the partition's directory for "+
				grace.String()+" after each deletion, of which the last was at "+
				minuteOf(trim.Kept))
		}
		// Kafka Streams trims its repartition topics all the time.
		if now.Sub(trim.Unkept) < grace && (index >= 0 || all.Unkept.IsZero()) &&
			!strings.HasSuffix(c.topic, "-repartition") {
			all.Unkept = trim.Unkept
			list.add(c.topic, index, "the source has deleted records before their retention has "+
				"ended, and the mirror had no room to keep them")
		}
		if all != (earlyTrim{}) {
			named[c.key.Topic] = all
		}
	}
	for _, c := range copies {
		if c.state != nil {
			add(c, c.key.Index, earlyTrim{c.Kept, c.Unkept})
		}
	}
	for _, c := range copies {
		add(c, -1, remembered.Trims[c.key.Topic])
	}
	return append(list, remembered.Shortfalls.describe(copies, grace, now)...)
}

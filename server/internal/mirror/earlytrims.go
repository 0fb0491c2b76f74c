package mirror

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/protocol"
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

// describeAside adds to an answer what this node has kept of the source's deletions.
func (m *Mirror) describeAside(remembered *memory, a *answer) {
	a.Aside = m.topicsAside(remembered)
	a.Dropped = m.topicsDropped(remembered)
}

// topicsAside returns the ids of the topics of which this node has records that the source has
// deleted. It tells the replicas which of them may have such records.
func (m *Mirror) topicsAside(remembered *memory) (ids []string) {
	found := m.link.replicas.TopicsAside()
	for replica := range m.link.replicas.All() {
		id := protocol.UUID(replica.TopicID())
		_, trimmed := remembered.Trims[id.String()]
		replica.Mirror().KeepTrimmed(anyOffsetIf(trimmed || !replica.Mirror().KeptAt().IsZero()))
		found[id] = found[id] || replica.Mirror().HasTrimmed()
	}
	for id, has := range found {
		if has {
			ids = append(ids, id.String())
		}
	}
	slices.Sort(ids)
	return ids
}

// anyOffsetIf returns the argument of KeepTrimmed while the source may go on deleting.
func anyOffsetIf(trimmed bool) int64 {
	if trimmed {
		return math.MaxInt64
	}
	return 0
}

// topicsDropped returns the ids of the replaced topics of which this node has not kept a replica.
func (m *Mirror) topicsDropped(remembered *memory) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(remembered.Deleted)), func(id string) bool {
		return !m.link.replicas.HasDropped(parseIDs([]string{id})[0])
	})
}

// hasAside reports whether a node that has answered has deleted records of a topic.
func (c *nodeStates) hasAside(topicID string) bool {
	for _, a := range c.nodes {
		if _, found := slices.BinarySearch(a.Aside, topicID); found {
			return true
		}
	}
	return false
}

// filesOf says where the files of a replaced topic are.
func (c *nodeStates) filesOf(topicID string, d deletion, grace time.Duration) string {
	if !c.hasAside(topicID) {
		return "no running node has records of it in .truncated"
	}
	if c.withDropped(map[string]deletion{topicID: d})[topicID].Partial {
		return "a node had no room for some of its partitions; for the others, " +
			asideText(d.Time.Add(grace))
	}
	return asideText(d.Time.Add(grace))
}

// withDropped returns a copy of memory.Deleted with what only the nodes' processes know.
func (c *nodeStates) withDropped(deleted map[string]deletion) map[string]deletion {
	deleted = maps.Clone(deleted)
	for _, a := range c.nodes {
		for _, id := range a.Dropped {
			if d, has := deleted[id]; has {
				d.Partial = true
				deleted[id] = d
			}
		}
	}
	return deleted
}

// recordsAside returns the topics with records that only their old files have. It names the
// partitions whose leaders still know.
func recordsAside(polled *nodeStates, remembered *memory, grace time.Duration) (list notes) {
	copies := polled.copies()
	now := time.Now()
	named := earlyTrims{}
	add := func(c copyState, index int32, trim earlyTrim) {
		all := named[c.key.Topic]
		if now.Sub(trim.Kept) < grace && (index >= 0 || all.Kept.IsZero()) {
			all.Kept = trim.Kept
			files := "no running node has their files in .truncated or elsewhere"
			if polled.hasAside(c.key.Topic) {
				files = "their files stay in .truncated or in the partition's directory for " +
					"up to " + grace.String() + " after each deletion, of which the last was at " +
					minuteOf(trim.Kept)
			}
			list.add(c.topic, index, "the source has deleted records before their retention has "+
				"ended, or in an outage; "+files)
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

// lastTrims names the records that a cutover deletes itself, because the source has just done so.
// It cannot tell yet whether retention explains that.
func lastTrims(copies []copyState, starts []position, until time.Time) (list notes) {
	trimmed := map[key]bool{}
	for _, at := range starts {
		trimmed[at.Key] = true
	}
	for _, c := range copies {
		if trimmed[c.key] {
			list.add(c.topic, c.key.Index, "the source has just deleted or lost its first "+
				"records, so the promotion deletes them too. Unless their retention has ended or "+
				"the disk is full, their files stay in .truncated or in the partition's directory "+
				"until "+minuteOf(until))
		}
	}
	return list
}

// guarded returns plan.Trimmed for the topics that recordsAside and lastTrims name.
func (t earlyTrims) guarded(copies []copyState, starts []position, grace time.Duration) offsets {
	named := t.with(copies, grace, time.Now())
	pending := map[key]int64{}
	for _, at := range starts {
		named[at.Key.Topic] = earlyTrim{}
		pending[at.Key] = at.Offset
	}
	below := offsets{}
	for _, c := range copies {
		if _, has := named[c.key.Topic]; !has {
			continue
		}
		start := pending[c.key]
		if c.state != nil {
			start = max(start, c.Start, c.SourceStart)
		}
		below[c.key.Topic] = append(below[c.key.Topic], start)
	}
	return below
}

// GuardsTrimmed returns the offset below which a partition may have records that the source has
// deleted within the grace period, or 0.
func (m *Mirror) GuardsTrimmed(im *cluster.Image, topicID [16]byte, index int32) int64 {
	k := keyOf(topicID, index)
	if im.Mirror().Phase <= cluster.Copying {
		_, trimmed := m.link.memoryOf(im.Mirror()).Trims[k.Topic]
		return anyOffsetIf(trimmed)
	}
	if p := planOf(im); time.Since(p.Time) < p.Grace {
		return p.Trimmed.of(k)
	}
	return 0
}

// A trimGuard keeps the promise of recordsAside after a promotion. It is owned by Mirror.run.
type trimGuard struct {
	version int64 // of the cluster.Mirror that the other fields are from
	below   offsets
	until   time.Time
	ended   bool
}

// apply tells the replicas of a promoted mirror whether they must set their first segments aside.
// The result fires when that ends, and may be nil.
func (g *trimGuard) apply(im *cluster.Image, replicas *partition.LogDirs) <-chan time.Time {
	if g.version != im.Mirror().Version {
		p := planOf(im)
		*g = trimGuard{version: im.Mirror().Version, below: p.Trimmed, until: p.Time.Add(p.Grace)}
	}
	if g.ended {
		return nil
	}
	if time.Until(g.until) <= 0 {
		g.below = nil
	}
	g.ended = len(g.below) == 0
	for replica := range replicas.All() {
		replica.Mirror().KeepTrimmed(g.below.of(keyOf(replica.TopicID(), replica.Index())))
	}
	if g.ended {
		return nil
	}
	return time.After(time.Until(g.until))
}

package mirror

import (
	"encoding/json"
	"maps"
	"slices"
	"time"

	"oncelog/cluster"
)

// A memory is what a mirror must know of its source's past, whichever node leads or directs. Until
// the promotion it takes the place of the plan in the metadata, where v0.5.0 preserves it. It is
// immutable.
type memory struct {
	// Diverged has the ends of the copies that the source has lost records of, by topic id and
	// partition.
	Diverged map[string]map[int32]int64 `json:"diverged,omitempty"`
	Deleted  map[string]deletion        `json:"deletedTopics,omitempty"`  // by topic id
	Settings map[string]int64           `json:"brokerSettings,omitempty"` // see keepingSettings
	// TwoPhase means that the source has allowed two-phase commits at some time, or hides its
	// settings.
	TwoPhase bool           `json:"twoPhase,omitempty"`
	Defaults sourceDefaults `json:"brokerDefaults,omitempty"`
	Thinned  thinnedLogs    `json:"thinned,omitempty"`
	// Renamed has when a rename or an undelete has given or freed each name, until the copied
	// offsets of groups are later.
	Renamed map[string]time.Time `json:"renamed,omitempty"`
	// Strays has the names of the topics that were removed as the only copy; see deletion.Lost.
	Strays []string `json:"strays,omitempty"`
	// Unreplicated has the ends that too few replicas have had; see unreplicated.go.
	Unreplicated readyEnds `json:"unreplicated,omitempty"`
	// Ahead has the nodes whose clocks were ahead when the source last told its time.
	Ahead notes `json:"clocksAhead,omitempty"`
	// Shortfalls has what new copies lack of the logs that they have replaced.
	Shortfalls shortfalls `json:"shortfalls,omitempty"`
	// Trims has the topics whose records the source has deleted early, by their ids.
	Trims earlyTrims `json:"trims,omitempty"`
	// Postponed has the topics that the source has begun to keep less of, by their ids.
	Postponed map[string]*postponement `json:"postponed,omitempty"`
	// Uncompacted has the ids of the topics that the source has compacted, and the mirror may not.
	Uncompacted []string `json:"uncompacted,omitempty"`
	// Damaged has the partitions whose only replica has lost records.
	Damaged []key `json:"damaged,omitempty"`
	// Faults has the replicas in which a read has failed; see faults.go.
	Faults []fault `json:"faults,omitempty"`
	// Unverified has the partitions that must be compared with the source; see unverified.go.
	Unverified unverified `json:"unverified,omitempty"`
	// Denied has the topics and prefixes that an ACL of the source hides from the login.
	Denied []string `json:"deniedTopics,omitempty"`
	// Shown has since when each former entry of Denied is visible, while the ledger is older.
	Shown map[string]time.Time `json:"shownTopics,omitempty"`
	// Guarded means that the source has had an authorizer.
	Guarded bool `json:"guarded,omitempty"`
	// Secured means that the mirror has reached the source with TLS or a login.
	Secured bool `json:"secured,omitempty"`
	// Suspended has the topics, or "*", for which the mirror itself denies all reading.
	Suspended []string `json:"suspended,omitempty"`
	// Paused means that no record is copied, because the suspension cannot be enforced.
	Paused bool `json:"paused,omitempty"`
	// Problems and NotCopied are those of the last pass; see lastknown.go.
	Problems  notes `json:"problems,omitempty"`
	NotCopied notes `json:"notCopied,omitempty"`
	// Naming has the source's values of namingSettings.
	Naming map[string]string `json:"naming,omitempty"`
	// Grace is the longest grace period of the nodes.
	Grace time.Duration `json:"grace,omitempty"`
	// Restored is when a node has last started with old metadata; see oldmetadata.go.
	Restored time.Time `json:"restored,omitzero"`
	// Inherited means that v0.5.0, which compared no batches, has copied a part of the logs.
	Inherited bool `json:"inherited,omitempty"`

	version int64 // of the cluster.Mirror
}

// allTopics stands in memory.Denied for topics whose names are unknown.
const allTopics = "*"

// A deletion is a topic that the source has deleted within the grace period.
type deletion struct {
	Name string    `json:"name"`
	Time time.Time `json:"time"`
	// Replaced means that another topic has needed the name, so only the files are kept.
	Replaced bool `json:"replaced,omitempty"`
	// Partial means that a node had no room for some of those files.
	Partial bool `json:"partial,omitempty"`
	// NewName is that under which the source has undeleted it, if that is another one.
	NewName string `json:"newName,omitempty"`
	// Doubtful means that it was missing during a divergence or after an outage, so the source may
	// have lost it. Such a topic does not expire, and outlasts a cutover.
	Doubtful bool `json:"doubtful,omitempty"`
	// Lost means that it was doubtful when it was replaced. Its files and this entry never expire.
	Lost bool `json:"lost,omitempty"`
	// Uncompared means that it has vanished during a pause, in which no divergence can show.
	Uncompared bool `json:"uncompared,omitempty"`
	// Witnessed means that the mirror has agreed with the source about it until just before, and
	// that no outage has ended since. If not, the source may have been put back, and its groups may
	// have read other records.
	Witnessed bool `json:"witnessed,omitempty"`
	// Succeeded means that a new topic of the source waits for its name.
	Succeeded bool `json:"succeeded,omitempty"`
}

// memory returns the memory of the current image. It is empty from the promotion on.
func (l *link) memory() *memory { return l.memoryOf(l.node.Image().Mirror()) }

func (l *link) memoryOf(state cluster.Mirror) *memory {
	m := l.decoded.Load()
	if m != nil && m.version == state.Version {
		return m
	}
	m = &memory{version: state.Version}
	if state.Phase == cluster.Copying {
		_ = json.Unmarshal(state.Plan, m) // There is none at first.
		m.Inherited = m.Inherited || state.Plan == nil && state.SourceID != ""
	}
	l.decoded.Store(m)
	return m
}

func (m *memory) encode() json.RawMessage {
	data, _ := json.Marshal(m) // Every field can be encoded.
	return data
}

// HasOnlyCopy reports whether the source may have lost a topic that an image still has, or has just
// removed. The files of such a topic must not expire.
func (m *Mirror) HasOnlyCopy(im *cluster.Image, topicID [16]byte) bool {
	d := m.link.memoryOf(im.Mirror()).Deleted[keyOf(topicID, 0).Topic]
	return d.Doubtful || d.Lost
}

// keeps reports whether the mirror has a topic although the source has deleted it.
func (m *memory) keeps(topicID string) bool {
	d, deleted := m.Deleted[topicID]
	return deleted && !d.Replaced
}

func (m *memory) divergedAt(k key) (end int64, ok bool) {
	end, ok = m.Diverged[k.Topic][k.Index]
	return end, ok
}

// hasDiverged reports whether the source has lost records of a partition that it still has.
func (m *memory) hasDiverged(c copyState) bool {
	_, remembered := m.divergedAt(c.key)
	return !m.keeps(c.key.Topic) && (remembered || c.state != nil && c.Diverged)
}

// diverges reports whether the source has lost records of a topic that it has not deleted since.
func (m *memory) diverges() bool {
	for topic := range m.Diverged {
		if !m.keeps(topic) {
			return true
		}
	}
	return false
}

// withDivergences returns the memory after a poll of all partitions, and whether it differs.
// mayHold reports whether any replica of a partition may have a ready copy.
func (m *memory) withDivergences(
	copies []copyState, mayHold func(key) bool, now time.Time,
) (_ *memory, changed bool) {
	next := *m
	next.Diverged = map[string]map[int32]int64{}
	next.Unverified = m.Unverified.clone()
	for _, c := range copies {
		end, lasts := m.divergedAt(c.key)
		switch {
		case c.state == nil:
		case c.Diverged && !lasts:
			end = max(c.End, c.ReadyEnd)
			lasts = true
		case c.Proven:
			// A producer that replays its input may write the same last batch after other ones.
			if lasts && !cluster.IsInternal(c.topic) {
				next.Unverified.add(c.key, now)
			}
			lasts = false
		case lasts && end > c.End && !mayHold(c.key):
			end = c.End // No replica could compare the later records any more.
		}
		if lasts && next.Diverged[c.key.Topic] == nil {
			next.Diverged[c.key.Topic] = map[int32]int64{}
		}
		if lasts {
			next.Diverged[c.key.Topic][c.key.Index] = end
		}
	}
	return &next, !maps.EqualFunc(m.Diverged, next.Diverged, maps.Equal)
}

// addDamage adds partitions to a memory that is not shared yet, and reports whether any was new.
func (m *memory) addDamage(damaged []key) (added bool) {
	for _, k := range damaged {
		if !slices.Contains(m.Damaged, k) {
			m.Damaged = append(slices.Clip(m.Damaged), k)
			added = true
		}
	}
	return added
}

// damage describes the damaged partitions that the source still has.
func (m *memory) damage(im *cluster.Image) (list notes) {
	for _, k := range m.Damaged {
		if t := topicOf(im, k.Topic); t != nil && !m.keeps(k.Topic) {
			list.add(t.Name, k.Index, "the mirror's only replica has lost records, so a cutover "+
				"needs a new mirror; --force works once you have accepted the loss as its "+
				"node's log says")
		}
	}
	m.describeFaults(im, &list)
	m.describeUnverified(im, &list)
	return list
}

// noteDenials replaces Denied in a memory that is not shared yet. The mirror has all that it could
// see at the time copied. A topic that has become visible since is still missing in part.
func (m *memory) noteDenials(denied []string, now, copied time.Time) {
	shown := map[string]time.Time{}
	maps.Copy(shown, m.Shown)
	for _, name := range m.Denied {
		shown[name] = now
	}
	maps.DeleteFunc(shown, func(name string, since time.Time) bool {
		return slices.Contains(denied, name) || copied.After(since)
	})
	m.Denied = denied
	m.Shown = shown
}

// denials describes the topics that were not copied, because an ACL hid them.
func (m *memory) denials() (list notes) {
	for _, name := range m.Denied {
		if name == allTopics {
			list.add("", -1, "Topics may be missing, and so may the offsets of groups, because "+
				"the login may not see all topics or ACLs of the source")
		} else {
			list.add(name, -1, "an ACL of the source hides it, so it is missing here; if you "+
				"create it, each of its groups "+maySkip)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.Shown)) {
		if name == allTopics {
			list.add("", -1, "Topics may lack records from before the consistent point, because "+
				"the login could not see all topics or ACLs of the source then")
		} else {
			list.add(name, -1, "an ACL of the source still hid it at the consistent point, so "+
				"it may lack earlier records too")
		}
	}
	return list
}

package groupcoordinator

import (
	"cmp"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
)

// Offsets are stored under the name of their topic, which a deletion frees at once. So the offsets
// of a topic that can be undeleted are parked under a name that no topic can have, and move from
// there to the name that the topic gets back. The topic id in each offset tells where it belongs.
//
// A coordinator may miss both events. So every operation on a group's offsets first moves them.

const parkedPrefix = "deleted:"

func parkedName(id [16]byte) string {
	return parkedPrefix + base64.RawURLEncoding.EncodeToString(id[:])
}

func isParked(topic string) bool { return strings.HasPrefix(topic, parkedPrefix) }

// Undeletions tells which topics can be undeleted, or have been. It is immutable.
type Undeletions interface {
	// Home returns the name of such a topic, which is "" while it is deleted.
	Home(id [16]byte) (name string, ok bool)
	// UndeletedAt returns when a topic has been undeleted, or zero.
	UndeletedAt(id [16]byte) time.Time
	// Index identifies the state of the metadata.
	Index() int64
}

// undeletions returns nil in most clusters.
func (e *env) undeletions() Undeletions {
	if e.undeleted == nil {
		return nil
	}
	return e.undeleted()
}

// follows reports whether offsets move with the topic that has an id.
func (e *env) follows(id [16]byte) (ok bool) {
	if u := e.undeletions(); u != nil {
		_, ok = u.Home(id)
	}
	return ok
}

// awaitsUndelete reports whether the offsets under a name are parked for a topic that still exists.
func (e *env) awaitsUndelete(topic string) bool {
	if !isParked(topic) {
		return false
	}
	id, err := base64.RawURLEncoding.DecodeString(topic[len(parkedPrefix):])
	return err == nil && len(id) == 16 && e.follows([16]byte(id))
}

// hasJustReturned reports whether a topic has been undeleted within the retention of offsets. No
// group could commit while it was deleted.
func (e *env) hasJustReturned(topic string, now time.Time) bool {
	u := e.undeletions()
	return u != nil &&
		now.Sub(u.UndeletedAt(e.topicID(topic))).Milliseconds() < e.settings.RetentionMillis
}

// pendingElsewhere reports whether an open transaction has an offset for a partition under the name
// that its topic had before an undelete.
func (g *group) pendingElsewhere(tp topicPartition) bool {
	if len(g.pending) == 0 || g.env.undeletions() == nil {
		return false
	}
	id := g.env.topicID(tp.topic)
	for _, offsets := range g.pending {
		for other, c := range offsets {
			if other.partition == tp.partition && c.topicID == id && id != [16]byte{} {
				return true
			}
		}
	}
	return false
}

// guardSuccessors extends the fence of a commit, which may be nil. The commit is delayed while
// another producer's open transaction has an offset under the same name for a topic that can be
// undeleted, because it would supersede that offset. If the commit's topic has been deleted since
// the request arrived, the group's offsets are moved again.
func (m *Machine) guardSuccessors(fence commitFence, group string, producer int64) commitFence {
	g := m.groups[group]
	if g == nil || m.undeletions() == nil {
		return fence
	}
	return func(topic string, id [16]byte, partition int32) (err *kerr.Error) {
		if fence != nil {
			err = fence(topic, id, partition)
		}
		if id != m.topicID(topic) {
			g.placedAt = 0
		}
		for other, offsets := range g.pending {
			c := offsets[topicPartition{topic, partition}]
			if c != nil && other != producer && c.topicID != id && m.follows(c.topicID) {
				return cmp.Or(err, kerr.CoordinatorLoadInProgress)
			}
		}
		return err
	}
}

// moveRecords collects one batch of moves.
type moveRecords struct {
	group   string
	records []coordinator.KeyValue
	size    int
}

func (m *moveRecords) add(r coordinator.KeyValue) {
	m.records = append(m.records, r)
	m.size += recordSize(r)
}

func (m *moveRecords) put(topic string, partition int32, c commit) {
	c.expireTime = noTimestamp // A record with an expiry has no topic id.
	_, r := appendCommit(nil, m.group, topic, partition, &c)
	m.add(r)
}

// deletedIDs has the ids of the topics that have just lost their names.
type deletedIDs map[string][16]byte

// park returns records that park the offsets whose topic no longer has their name. deleted tells
// the topic of an offset without a topic id.
func (g *group) park(u Undeletions, deleted deletedIDs) []coordinator.KeyValue {
	m := moveRecords{group: g.id}
	written := map[topicPartition]bool{}
	for topic, partitions := range g.offsets {
		current := g.env.topicID(topic)
		for p, c := range partitions {
			if c.topicID == [16]byte{} {
				c.topicID = deleted[topic]
			}
			if c.topicID == current || isParked(topic) || m.size >= maxBatchBytes {
				continue
			}
			to := topicPartition{parkedName(c.topicID), p}
			if home, ok := u.Home(c.topicID); !ok || home == topic || written[to] {
				continue
			}
			written[to] = true
			// A tombstone would drop the pending offset. The move is repeated once that has ended.
			pending := g.hasPending(topicPartition{topic, p})
			if _, parked := g.offsets[to.topic][p]; !parked || !pending {
				m.put(to.topic, p, c)
			}
			if !pending {
				m.add(offsetTombstone(g.id, topic, p))
			}
		}
	}
	return m.records
}

// unpark returns records that move parked offsets to their undeleted topic.
func (g *group) unpark(u Undeletions) []coordinator.KeyValue {
	m := moveRecords{group: g.id}
	for topic, partitions := range g.offsets {
		if !isParked(topic) {
			continue
		}
		for p, c := range partitions {
			home, _ := u.Home(c.topicID)
			if home == "" || m.size >= maxBatchBytes {
				break
			}
			if old, ok := g.offsets[home][p]; !ok || old.topicID != c.topicID ||
				old.commitTime < c.commitTime {
				m.put(home, p, c)
			}
			m.add(offsetTombstone(g.id, topic, p))
		}
	}
	return m.records
}

// afterMoves moves the offsets of a group, and then runs op. deleted is as for park.
func (m *Machine) afterMoves(
	now time.Time, to coordinator.Token, group string, deleted deletedIDs, op coordinator.Step,
) coordinator.Output {
	u := m.undeletions()
	g := m.groups[group]
	if u == nil || g == nil || g.placedAt == u.Index() && deleted == nil {
		return op(now)
	}
	// until appends the batches of moves, and then runs next.
	var until func(moves func() []coordinator.KeyValue, next coordinator.Step) coordinator.Step
	until = func(moves func() []coordinator.KeyValue, next coordinator.Step) coordinator.Step {
		return func(now time.Time) (out coordinator.Output) {
			out.Batch.Records = moves()
			if len(out.Batch.Records) == 0 {
				return next(now)
			}
			out.Next = []coordinator.Step{until(moves, next)}
			out.Failed = func(err error) []coordinator.Reply { return to.Fail(err).Replies }
			return out
		}
	}
	park := func() []coordinator.KeyValue { return g.park(u, deleted) }
	unpark := func() []coordinator.KeyValue { return g.unpark(u) }
	hadPending := len(g.pending) > 0 // A pending offset moves after its transaction.
	g.placedAt = 0
	return until(park, until(unpark, func(now time.Time) coordinator.Output {
		if !hadPending && len(g.pending) == 0 {
			g.placedAt = u.Index()
		}
		return op(now)
	}))(now)
}

// moveAll moves the offsets of all groups, and then runs op. deleted is as for park.
func (m *Machine) moveAll(
	now time.Time, deleted deletedIDs, op coordinator.Step,
) coordinator.Output {
	if m.undeletions() == nil {
		return op(now)
	}
	var out coordinator.Output
	for _, id := range sortedKeys(m.groups) {
		out.Next = append(out.Next, func(now time.Time) coordinator.Output {
			return m.afterMoves(now, coordinator.Token{}, id, deleted, nothing)
		})
	}
	out.Next = append(out.Next, op)
	return out
}

func nothing(time.Time) coordinator.Output { return coordinator.Output{} }

// ParkOffsets keeps the offsets of topics that can be undeleted, in all groups of s. kept has their
// ids by name. It must precede [SubmitForgetTopic] for these names.
func ParkOffsets(s *Shard, kept map[string][16]byte) {
	s.Tell(func(m *Machine, now time.Time) coordinator.Output {
		return m.moveAll(now, kept, nothing)
	})
}

// FollowUndeletions gives the undeleted topics their offsets back in all groups of s, and deletes
// those of the purged topics.
func FollowUndeletions(s *Shard, purged [][16]byte) {
	s.Tell(func(m *Machine, now time.Time) coordinator.Output {
		return m.moveAll(now, nil,
			func(time.Time) coordinator.Output { return m.forgetPurged(purged) })
	})
}

func (m *Machine) forgetPurged(purged [][16]byte) coordinator.Output {
	var names []string
	for _, id := range purged {
		names = append(names, parkedName(id))
	}
	isPurged := func(topic string) bool { return slices.Contains(names, topic) }
	var records []coordinator.KeyValue
	for _, id := range sortedKeys(m.groups) {
		records = append(records, m.groups[id].offsetTombstones(isPurged, nil)...)
		if g, ok := findModern[*shareGroup](m.groups, id); ok {
			t := g.topics.clone()
			for _, topic := range purged {
				t.forget(topic)
			}
			records = append(records, g.topicsChange(t)...)
		}
	}
	return appendInBatches(records, coordinator.Token{}, nil)
}

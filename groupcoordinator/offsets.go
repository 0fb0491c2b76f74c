package groupcoordinator

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

// offsetTable holds the offsets of a group. It is hard state.
type offsetTable struct {
	offsets map[string]map[int32]commit          // committed, by topic and partition
	pending map[int64]map[topicPartition]*commit // in open transactions, by producer id
}

// putOffset sets the committed offset of a partition. It does not retain topic.
func (o *offsetTable) putOffset(topic string, partition int32, c commit) {
	partitions := o.offsets[topic]
	if partitions == nil {
		if o.offsets == nil {
			o.offsets = map[string]map[int32]commit{}
		}
		partitions = map[int32]commit{}
		o.offsets[strings.Clone(topic)] = partitions
	}
	c.moveTime = c.commitTime
	if old, ok := partitions[partition]; ok && old.offset == c.offset {
		c.moveTime = old.moveTime
	}
	partitions[partition] = c
}

// removeOffset removes the committed and pending offsets of a partition.
func (t *groupTable) removeOffset(g *group, topic string, partition int32) {
	if partitions := g.offsets[topic]; partitions != nil {
		delete(partitions, partition)
		if len(partitions) == 0 {
			delete(g.offsets, topic)
		}
	}
	for producer, offsets := range g.pending {
		delete(offsets, topicPartition{topic, partition})
		if len(offsets) == 0 {
			t.dropPending(g, producer)
		}
	}
}

// addPending holds c until the producer's next marker.
func (t *groupTable) addPending(g *group, producer int64, tp topicPartition, c commit) {
	offsets := g.pending[producer]
	if offsets == nil {
		offsets = map[topicPartition]*commit{}
		if g.pending == nil {
			g.pending = map[int64]map[topicPartition]*commit{}
		}
		g.pending[producer] = offsets
		groups := t.pendingGroups[producer]
		if groups == nil {
			groups = map[*group]struct{}{}
			t.pendingGroups[producer] = groups
		}
		groups[g] = struct{}{}
	}
	offsets[tp] = &c
}

// dropPending removes a producer's pending offsets from a group.
func (t *groupTable) dropPending(g *group, producer int64) {
	delete(g.pending, producer)
	delete(t.pendingGroups[producer], g)
	if len(t.pendingGroups[producer]) == 0 {
		delete(t.pendingGroups, producer)
	}
}

// endTransaction commits or discards the pending offsets of a producer. A pending offset never
// overwrites one whose record is later in the log.
func (t *groupTable) endTransaction(producer int64, committed bool) {
	for g := range t.pendingGroups[producer] {
		if committed {
			for tp, c := range g.pending[producer] {
				old, ok := g.offsets[tp.topic][tp.partition]
				if !ok || c.recordOffset > old.recordOffset {
					g.putOffset(tp.topic, tp.partition, *c)
				}
			}
		}
		t.dropPending(g, producer)
	}
}

// hasPending reports whether any open transaction holds an offset for a partition.
func (o *offsetTable) hasPending(tp topicPartition) bool {
	for _, offsets := range o.pending {
		if _, ok := offsets[tp]; ok {
			return true
		}
	}
	return false
}

// committed returns the committed offset of a partition. It omits that of a deleted topic, because
// the deletion may have happened while no coordinator was loaded. An offset without a topic id
// belongs to any topic of its name.
func (g *group) committed(tp topicPartition) (commit, bool) {
	c, ok := g.offsets[tp.topic][tp.partition]
	if ok && c.topicID != [16]byte{} && g.env.topicID != nil {
		ok = c.topicID == g.env.topicID(tp.topic)
	}
	return c, ok
}

// OffsetFetch replies with the committed offsets of one group, as a *kmsg.OffsetFetchResponseGroup.
// A nil r.Topics selects all topics. Topics are looked up by name, and their ids are echoed.
func (m *Machine) OffsetFetch(
	to coordinator.Token, r *kmsg.OffsetFetchRequestGroup, requireStable bool,
) coordinator.Output {
	resp := kmsg.NewOffsetFetchResponseGroup()
	resp.Group = r.Group
	g := m.groups[r.Group]
	if g != nil && g.kind == kindShare {
		g = nil
	}
	if g != nil && g.modern != nil && (r.MemberID != nil || r.MemberEpoch >= 0) {
		if err := g.modern.checkFetch(stringOrEmpty(r.MemberID), r.MemberEpoch); err != nil {
			resp.ErrorCode = err.Code
			return to.Reply(&resp)
		}
	}
	if r.Topics == nil {
		if g != nil {
			resp.Topics = g.fetchAll(requireStable)
		}
		return to.Reply(&resp)
	}
	resp.Topics = make([]kmsg.OffsetFetchResponseGroupTopic, len(r.Topics))
	for i := range r.Topics {
		t := &resp.Topics[i]
		t.Topic = r.Topics[i].Topic
		t.TopicID = r.Topics[i].TopicID
		t.Partitions = make([]kmsg.OffsetFetchResponseGroupTopicPartition,
			len(r.Topics[i].Partitions))
		for j, p := range r.Topics[i].Partitions {
			t.Partitions[j] = g.fetch(topicPartition{t.Topic, p}, requireStable)
		}
	}
	return to.Reply(&resp)
}

func (g *group) fetchAll(requireStable bool) []kmsg.OffsetFetchResponseGroupTopic {
	topics := make([]kmsg.OffsetFetchResponseGroupTopic, 0, len(g.offsets))
	for _, name := range sortedKeys(g.offsets) {
		t := kmsg.NewOffsetFetchResponseGroupTopic()
		t.Topic = name
		for _, p := range sortedKeys(g.offsets[name]) {
			tp := topicPartition{name, p}
			if _, ok := g.committed(tp); ok {
				t.Partitions = append(t.Partitions, g.fetch(tp, requireStable))
			}
		}
		if len(t.Partitions) > 0 {
			topics = append(topics, t)
		}
	}
	return topics
}

// fetch returns the response row for one partition. g is nil if the group does not exist.
func (g *group) fetch(
	tp topicPartition, requireStable bool,
) kmsg.OffsetFetchResponseGroupTopicPartition {
	row := kmsg.NewOffsetFetchResponseGroupTopicPartition()
	row.Partition = tp.partition
	row.Offset = -1
	row.LeaderEpoch = -1
	row.Metadata = kmsg.StringPtr("")
	if g == nil {
		return row
	}
	if requireStable && (g.hasPending(tp) || g.pendingElsewhere(tp)) {
		row.ErrorCode = kerr.UnstableOffsetCommit.Code
		return row
	}
	if c, ok := g.committed(tp); ok {
		row.Offset = c.offset
		row.LeaderEpoch = c.leaderEpoch
		if c.metadata != "" {
			row.Metadata = kmsg.StringPtr(c.metadata)
		}
	}
	return row
}

func stringOrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	return slices.Sorted(maps.Keys(m))
}

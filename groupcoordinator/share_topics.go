package groupcoordinator

import (
	"maps"
	"slices"

	"oncelog/coordinator"
	"oncelog/internal/flex"
)

// shareTopics records which partitions of a share group have state. Only initialized ones are
// assigned. A partition is listed before its state is written, and until its state is deleted, so a
// crash leaves no state that the group does not know.
type shareTopics struct {
	initializing, initialized partitionSet
	deleting                  partitionSet // whole topics, without their partitions
}

// partitionSet holds partitions by topic id.
type partitionSet map[[16]byte]namedPartitions

type namedPartitions struct {
	name       string
	partitions []int32 // ascending and immutable
}

type sharePartition struct {
	topic [16]byte
	index int32
}

func (s partitionSet) has(p sharePartition) bool {
	_, ok := slices.BinarySearch(s[p.topic].partitions, p.index)
	return ok
}

func (s partitionSet) add(t Topic, partitions []int32) {
	if len(partitions) > 0 {
		s[t.ID] = namedPartitions{t.Name, sortedSet(slices.Concat(s[t.ID].partitions, partitions))}
	}
}

// without returns those of a topic's partitions that are not in s.
func (s partitionSet) without(id [16]byte, partitions []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(partitions), func(p int32) bool {
		return s.has(sharePartition{id, p})
	})
}

func (t shareTopics) sets() [3]partitionSet {
	return [...]partitionSet{t.initializing, t.initialized, t.deleting}
}

func (t shareTopics) clone() shareTopics {
	c := shareTopics{partitionSet{}, partitionSet{}, partitionSet{}}
	for i, set := range c.sets() {
		maps.Copy(set, t.sets()[i])
	}
	return c
}

// name returns the name of a topic that is in any of the sets.
func (t shareTopics) name(id [16]byte) (string, bool) {
	for _, set := range t.sets() {
		if topic, ok := set[id]; ok {
			return topic.name, true
		}
	}
	return "", false
}

// ids returns the topics of all sets.
func (t shareTopics) ids() [][16]byte {
	all := partitionSet{}
	for _, set := range t.sets() {
		maps.Copy(all, set)
	}
	return sortedTopicIDs(all)
}

func (t shareTopics) forget(id [16]byte) {
	for _, set := range t.sets() {
		delete(set, id)
	}
}

// readShareTopics reads the record's value. r is nil for a tombstone.
func readShareTopics(r *flex.Reader) shareTopics {
	t := shareTopics{}.clone()
	if r == nil {
		return t
	}
	for i, set := range t.sets() {
		for range r.Count(18) {
			id := r.ID()
			topic := namedPartitions{name: r.Text()}
			if i < 2 {
				topic.partitions = sortedSet(r.Int32s())
			}
			r.Tags(nil)
			set[id] = topic
		}
	}
	r.Tags(nil)
	return t
}

func (g *shareGroup) topicsRecord(t shareTopics) coordinator.KeyValue {
	return modernRecord(keyShareTopics, g.id, "", func(w *flex.Writer) {
		for i, set := range t.sets() {
			flex.WriteList(w, sortedTopicIDs(set), func(id [16]byte) {
				w.ID(id)
				w.Text(set[id].name)
				if i < 2 {
					w.Int32s(set[id].partitions)
				}
				w.Tags()
			})
		}
		w.Tags()
	})
}

// topicsChange returns the record that stores t, or none if that is the group's state already.
func (g *shareGroup) topicsChange(t shareTopics) []coordinator.KeyValue {
	if r := g.topicsRecord(t); !slices.Equal(r.Value, g.topicsRecord(g.topics).Value) {
		return []coordinator.KeyValue{r}
	}
	return nil
}

// forgetTopic returns the record that drops a deleted topic, if the group lists it. stays spares
// other topics of that name. The share coordinators delete the state themselves.
func (g *shareGroup) forgetTopic(name string, stays func([16]byte) bool) []coordinator.KeyValue {
	t := g.topics.clone()
	for _, id := range t.ids() {
		if listed, _ := t.name(id); listed == name && !stays(id) {
			t.forget(id)
		}
	}
	return g.topicsChange(t)
}

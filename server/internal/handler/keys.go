package handler

import "oncelog/cluster"

// A TopicKey identifies a topic by name or by ID.
type TopicKey struct {
	Name string
	ID   [16]byte
}

// A PartitionKey identifies a partition by topic name and index.
type PartitionKey struct {
	Topic string
	Index int32
}

// KeyOf returns the key of a partition.
func KeyOf(topic string, index int32) PartitionKey { return PartitionKey{topic, index} }

// A TopicIndex maps topics, by name or by ID, to their positions in a response.
type TopicIndex struct {
	ByID bool
	at   map[TopicKey]int
}

// Position returns the position of a topic. A new topic is assigned next, and the caller must
// append it.
func (x *TopicIndex) Position(name string, id [16]byte, next int) (at int, found bool) {
	key := TopicKey{Name: name}
	if x.ByID {
		key = TopicKey{ID: id}
	}
	at, found = x.at[key]
	if found {
		return at, true
	}
	if x.at == nil {
		x.at = make(map[TopicKey]int)
	}
	x.at[key] = next
	return next, false
}

// HasPartition reports whether t, which may be nil, has the given partition.
func HasPartition(t *cluster.Topic, partition int32) bool {
	return t != nil && partition >= 0 && int(partition) < len(t.Partitions)
}

// Distinct returns names without duplicates, and the position of each input in that list.
func Distinct(names []string) (unique []string, positions []int) {
	at := make(map[string]int, len(names))
	positions = make([]int, len(names))
	for i, name := range names {
		pos, known := at[name]
		if !known {
			pos = len(unique)
			at[name] = pos
			unique = append(unique, name)
		}
		positions[i] = pos
	}
	return unique, positions
}

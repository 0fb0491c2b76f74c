package assignor

import (
	"bytes"
	"maps"
	"slices"
)

// A Target is the assignment of a consumer, with the order in which its record lists it. Uniform
// reads that order and writes it as Kafka does. It is immutable.
type Target struct {
	Assignment Assignment
	listed     []TopicPartitions // nil for the order of IDs and numbers
}

// TopicPartitions is an entry of a target's record.
type TopicPartitions struct {
	ID         TopicID
	Partitions []int32
}

// NewTarget returns the target that a record lists, and keeps the list. A list with repetitions or
// empty entries loses them and its order.
func NewTarget(listed []TopicPartitions) Target {
	t := Target{listed: listed}
	for _, entry := range listed {
		sorted := slices.Clone(entry.Partitions)
		slices.Sort(sorted)
		sorted = slices.Compact(sorted)
		if len(sorted) > 0 {
			t.Assignment.put(entry.ID, sorted)
		}
		if len(sorted) < len(entry.Partitions) {
			t.listed = nil
		}
	}
	if len(t.Assignment) < len(listed) {
		t.listed = nil
	}
	return t
}

// List returns the entries of the target's record.
func (t Target) List() []TopicPartitions {
	if t.listed != nil {
		return t.listed
	}
	var listed []TopicPartitions
	for id, partitions := range t.Assignment {
		listed = append(listed, TopicPartitions{id, partitions})
	}
	slices.SortFunc(listed,
		func(a, b TopicPartitions) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	return listed
}

// Same reports whether two targets have the same partitions, in any order.
func (t Target) Same(u Target) bool {
	return maps.EqualFunc(t.Assignment, u.Assignment, slices.Equal)
}

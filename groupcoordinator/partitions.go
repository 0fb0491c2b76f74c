package groupcoordinator

import (
	"bytes"
	"maps"
	"slices"

	"oncelog/groupcoordinator/assignor"
	"oncelog/internal/flex"
)

// sortedTopicIDs returns the keys of m in a fixed order.
func sortedTopicIDs[V any](m map[[16]byte]V) [][16]byte {
	return slices.SortedFunc(maps.Keys(m), func(a, b [16]byte) int {
		return bytes.Compare(a[:], b[:])
	})
}

// sortedSet sorts list in place and removes its duplicates.
func sortedSet[T int32 | string](list []T) []T {
	slices.Sort(list)
	return slices.Compact(list)
}

func sameAssignment(a, b assignor.Assignment) bool { return maps.EqualFunc(a, b, slices.Equal) }

// readTarget reads a value that is a list of topics with their partitions, both in any order.
func readTarget(r *flex.Reader) assignor.Target {
	listed := flex.ReadList(r.Count(18), func() assignor.TopicPartitions {
		t := assignor.TopicPartitions{ID: r.ID(), Partitions: r.Int32s()}
		r.Tags(nil)
		return t
	})
	r.Tags(nil)
	return assignor.NewTarget(listed)
}

func writeTarget(w *flex.Writer, target assignor.Target) {
	flex.WriteList(w, target.List(), func(t assignor.TopicPartitions) {
		w.ID(t.ID)
		w.Int32s(t.Partitions)
		w.Tags()
	})
	w.Tags()
}

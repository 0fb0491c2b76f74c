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

// readAssignment reads a list of topics with their partitions. Kafka writes both in any order.
func readAssignment(r *flex.Reader) assignor.Assignment {
	var a assignor.Assignment
	for range r.Count(18) {
		id, partitions := r.ID(), r.Int32s()
		if r.Tags(nil); len(partitions) > 0 {
			if a == nil {
				a = assignor.Assignment{}
			}
			a[id] = sortedSet(partitions)
		}
	}
	return a
}

func writeAssignment(w *flex.Writer, a assignor.Assignment) {
	flex.WriteList(w, sortedTopicIDs(a), func(id [16]byte) {
		w.ID(id)
		w.Int32s(a[id])
		w.Tags()
	})
}

package access

import "slices"

// These functions never write to the arrays of a request or a response. The audit log still reads
// those of the request, and duplicate entries of a response share their arrays.

// A refused is an entry of a request with the reason for its removal.
type refused[T any] struct {
	entry T
	why   *refusal
}

// split removes and returns the entries that the callback refuses. It allocates only if there are
// any. The list does not become nil, which often selects everything.
func split[T any](entries *[]T, judge func(T) *refusal) (removed []refused[T]) {
	all := *entries
	for i, e := range all {
		switch why := judge(e); {
		case why != nil:
			if removed == nil {
				*entries = slices.Clone(all[:i])
			}
			removed = append(removed, refused[T]{e, why})
		case removed != nil:
			*entries = append(*entries, e)
		}
	}
	return removed
}

// refuseAll returns all entries with the same reason.
func refuseAll[T any](entries []T, why *refusal) []refused[T] {
	return each(entries, func(e T) refused[T] { return refused[T]{e, why} })
}

// results converts refused entries to entries of the response.
func results[T, R any](removed []refused[T], result func(T, *refusal) R) []R {
	return each(removed, func(r refused[T]) R { return result(r.entry, r.why) })
}

func each[T, R any](entries []T, convert func(T) R) []R {
	converted := make([]R, len(entries))
	for i, e := range entries {
		converted[i] = convert(e)
	}
	return converted
}

func filter[T any](entries []T, keep func(T) bool) (kept []T) {
	for _, e := range entries {
		if keep(e) {
			kept = append(kept, e)
		}
	}
	return kept
}

// merge returns the first entry for each key. It passes the later ones to join, unless that is nil.
func merge[T any, K comparable](entries []T, key func(T) K, join func(first *T, later T)) []T {
	var merged []T
	positions := make(map[K]int)
	for _, e := range entries {
		if at, seen := positions[key(e)]; !seen {
			positions[key(e)] = len(merged)
			merged = append(merged, e)
		} else if join != nil {
			join(&merged[at], e)
		}
	}
	return merged
}

// A topicKey identifies a topic by name or by ID.
type topicKey struct {
	name string
	id   [16]byte
}

// mergeTopics joins the results of each topic, which the caller must own. If index is not nil, it
// also drops duplicate partitions and topics without partitions.
func mergeTopics[T, P any](topics []T, parts func(*T) (topicKey, *[]P), index func(P) int32) []T {
	key := func(t T) topicKey {
		k, _ := parts(&t)
		return k
	}
	partitions := func(t *T) *[]P {
		_, p := parts(t)
		return p
	}
	topics = merge(topics, key, func(first *T, later T) {
		*partitions(first) = append(*partitions(first), *partitions(&later)...)
	})
	if index == nil {
		return topics
	}
	for i := range topics {
		p := partitions(&topics[i])
		*p = merge(*p, index, nil)
	}
	return filter(topics, func(t T) bool { return len(*partitions(&t)) > 0 })
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

package tools

import (
	"fmt"
	"slices"
	"strings"
)

func joinIDs(ids []int32) string {
	return strings.Join(mapSlice(ids, func(id int32) string { return fmt.Sprint(id) }), ",")
}

func orNull(s *string) string {
	if s == nil {
		return "null"
	}
	return *s
}

// joinAsHashMap joins key=value pairs in the order in which a Java HashMap of the given size
// iterates over them. Kafka prints settings that way, and scripts compare whole lines.
func joinAsHashMap(pairs []string, size int, separator string) string {
	buckets := 16
	for size > buckets*3/4 {
		buckets *= 2
	}
	bucket := func(pair string) int {
		key, _, _ := strings.Cut(pair, "=")
		var h uint32
		for _, r := range key {
			h = 31*h + uint32(r)
		}
		return int(h^h>>16) & (buckets - 1)
	}
	slices.SortStableFunc(pairs, func(a, b string) int { return bucket(a) - bucket(b) })
	return strings.Join(pairs, separator)
}

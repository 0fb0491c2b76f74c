package undelete

import (
	"slices"
	"testing"

	"oncelog/cluster"
)

func TestVictims(t *testing.T) {
	for _, c := range []struct{ sizes, want []int64 }{
		{nil, nil},
		{[]int64{1}, []int64{0}},
		{[]int64{500, 900}, []int64{0}},
		{[]int64{1, 1, 1, 9000, 9000}, []int64{3}},
		{slices.Repeat([]int64{10}, 50), []int64{0, 1, 2}},
	} {
		sizes := map[*cluster.DeletedTopic]int64{}
		for i, size := range c.sizes {
			sizes[&cluster.DeletedTopic{Index: int64(i)}] = size
		}
		var got []int64
		for _, topic := range victims(sizes) {
			got = append(got, topic.Index)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("of %v: got the topics %v, want %v", c.sizes, got, c.want)
		}
	}
}

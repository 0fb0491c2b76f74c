package cluster

import (
	"slices"
	"testing"
)

// A log that retention has emptied has no last epoch, but all offsets below its end are committed.
func TestLongestLogWinsInAnyOrder(t *testing.T) {
	for _, ends := range [][]LogEnd{ // the winner first
		{{-1, 25}, {2, 24}},
		{{2, 26}, {-1, 25}},
		{{2, 25}, {-1, 25}},
		{{2, 24}, {1, 25}},
		{{-1, 0}, {-1, -1}},
		{{-1, 25}, {1, 26}, {2, 24}}, // emptied, diverged, cut
	} {
		want := ends[0]
		for range ends {
			ends = append(ends[1:], ends[0])
			for range 2 {
				if slices.Reverse(ends); ends[longest(ends)] != want {
					t.Errorf("%v wins among %v, want %v", ends[longest(ends)], ends, want)
				}
			}
		}
	}
	if i := longest([]LogEnd{{-1, -1}}); i != -1 {
		t.Errorf("an offline log has the index %d", i)
	}
}

package sorting

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestOrderIsThatOfPackageSlices(t *testing.T) {
	in := rand.New(rand.NewPCG(1, 2)).Perm(1000)
	byTens := func(a, b int) int { return a/10 - b/10 }
	seq := slices.Values(in)
	if !slices.Equal(SortedFunc(seq, byTens), slices.SortedFunc(seq, byTens)) {
		t.Error("SortedFunc differs")
	}
	want := slices.SortedStableFunc(seq, byTens)
	if SortStableFunc(in, byTens); !slices.Equal(in, want) {
		t.Error("SortStableFunc differs")
	}
}

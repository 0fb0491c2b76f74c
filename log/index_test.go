package log

import (
	"math"
	"sort"
	"testing"

	"oncelog/internal/vfs"
)

// indexFile returns an index with all entries in its file, and a counter of file reads.
func indexFile(t *testing.T, width int, entries []entry) (x *index, reads *int) {
	t.Helper()
	reads = new(int)
	m := newMem(t)
	fsys := vfs.Inject(m, func(op vfs.Op) error {
		if op.Kind == vfs.OpRead {
			*reads++
		}
		return nil
	})
	l, _ := mustOpen(t, fsys, Settings{}, Recovery{})
	x = &l.active().offsets
	if width == timeEntryLen {
		x = &l.active().times
	}
	x.rebuilding = true
	for _, e := range entries {
		if err := x.reserve(1); err != nil {
			t.Fatal(err)
		}
		x.add(e)
	}
	if err := x.flush(); err != nil {
		t.Fatal(err)
	}
	return x, reads
}

// spread returns n ascending keys by sampling f on [0, 1) and scaling by maxKey.
func spread(n int, maxKey float64, f func(float64) float64) []int64 {
	keys := make([]int64, n)
	for i := range keys {
		keys[i] = int64(maxKey * f(float64(i)/float64(n)))
		if i > 0 {
			keys[i] = max(keys[i], keys[i-1]+1)
		}
	}
	return keys
}

// floor is correct for any key distribution. It needs three reads for uniform keys, and otherwise
// only a few more than binary search.
func TestIndexFloor(t *testing.T) {
	const maxKey = 1 << 30
	linear := func(v float64) float64 { return v }
	for name, keys := range map[string][]int64{
		"none":     nil,
		"one":      {7},
		"two":      {7, 9},
		"a block":  spread(blockLen/timeEntryLen, maxKey, linear),
		"one more": spread(blockLen/timeEntryLen+1, maxKey, linear),
		"even":     spread(20_000, maxKey, linear),
		"late":     spread(20_000, maxKey, func(x float64) float64 { return math.Pow(x, 20) }),
		"early": spread(20_000, maxKey, func(x float64) float64 {
			return math.Pow(x, 0.05)
		}),
		"two clusters": spread(20_000, maxKey, math.Round),
		"outlier":      append(spread(20_000, 30_000, linear), maxKey),
	} {
		for _, width := range []int{offsetEntryLen, timeEntryLen} {
			entries := make([]entry, len(keys))
			for i, k := range keys {
				entries[i] = entry{offset: k, position: k, time: k}
			}
			x, reads := indexFile(t, width, entries)
			by := byOffset
			worst := 0
			if width == timeEntryLen {
				by = byTime
			}
			targets := []int64{-1, 0, maxKey / 2, maxKey + 1}
			for i := 0; i < len(keys); i += max(1, len(keys)/300) {
				targets = append(targets, keys[i]-1, keys[i], keys[i]+1)
			}
			for _, target := range targets {
				*reads = 0
				e, i, err := x.floor(by, target)
				want := sort.Search(len(keys), func(i int) bool { return keys[i] > target }) - 1
				if err != nil || i != want || i >= 0 && e.key(by) != keys[i] {
					t.Fatalf("%s: %d is at %d (%+v), want %d; %v", name, target, i, e, want, err)
				}
				worst = max(worst, *reads)
			}
			limit := 3 + maxInterpolations + 6 // binary search over 20,000 entries needs 6
			if name == "even" {
				limit = 3
			}
			if worst > limit {
				t.Errorf("%s: %d reads", name, worst)
			}
		}
	}
}

// A lookup in an unsorted index terminates with a result in range.
func TestIndexFloorTerminatesOnDamage(t *testing.T) {
	rng := seeded(1)
	for _, width := range []int{offsetEntryLen, timeEntryLen} {
		entries := make([]entry, 5000)
		for i := range entries {
			entries[i] = entry{
				offset: rng.Int64N(math.MaxInt32), position: rng.Int64N(math.MaxInt32),
				time: rng.Int64() - rng.Int64(),
			}
		}
		x, _ := indexFile(t, width, entries)
		for range 2000 {
			for _, by := range []field{byOffset, byTime} {
				_, i, err := x.floor(by, rng.Int64()-rng.Int64())
				if err != nil || i < -1 || i >= len(entries) {
					t.Fatal(i, err)
				}
				_, i, err = x.floor(by, rng.Int64N(math.MaxInt32))
				if err != nil || i < -1 || i >= len(entries) {
					t.Fatal(i, err)
				}
			}
		}
	}
}

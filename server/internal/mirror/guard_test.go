package mirror

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestExposureCountsOnlyTheTimeOfCopying(t *testing.T) {
	for name, c := range map[string]struct {
		heard []int // the second of the source's last response, at each pass that fails
		want  int   // the first pass that exceeds the limit, or -1
	}{
		"a source that is dead":          {[]int{0, 0, 0, 0, 0}, -1},
		"a source that dies slowly":      {[]int{0, 3, 6, 9, 9, 9, 9}, -1},
		"one failure after an outage":    {[]int{0, 2, 2, 3600}, -1},
		"a director that cannot log in":  {[]int{0, 2, 4, 6, 8, 10, 12, 14}, 6},
		"a director whose requests hang": {[]int{0, 15, 30, 45}, 3},
		"a node that misses a poll":      {[]int{4, 0, 4, 0, 4, 0, 4}, -1},
	} {
		var e exposure
		got := slices.IndexFunc(c.heard, func(second int) bool {
			return e.add(scriptStart.Add(time.Duration(second) * time.Second))
		})
		if got != c.want {
			t.Errorf("%s: exceeded at pass %d, want %d", name, got, c.want)
		}
	}
}

func TestNodeCopiesNothingWithoutADirector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fetcher{copier: new(copier)}
		f.copier.obey(new(poll))
		time.Sleep(directorTimeout)
		if err := f.copier.checkDirected(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if err := f.fetch(t.Context()); err != errUndirected {
			t.Fatalf("a fetch returns %v", err)
		}
		f.copier.obey(new(poll))
		if err := f.copier.checkDirected(); err != nil {
			t.Fatal(err)
		}
	})
}

package cluster

import (
	"math"
	"testing"
	"time"
)

// A controller starts twice from the same copy, a second apart. The first run issues 50,000 ids.
func TestRunsFromOneCopyShareNoProducerID(t *testing.T) {
	const issued = 50_000
	today := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	for name, c := range map[string]struct {
		next int64
		now  time.Time
	}{
		"an earlier release":          {3000, today},
		"this release":                {today.Add(-time.Minute).UnixMicro() / 16, today},
		"just after a promotion":      {today.Add(-time.Second).UnixMicro(), today},
		"long after a repair":         {today.AddDate(-1, 0, 0).UnixMicro(), today},
		"after a clock was far ahead": {today.AddDate(100, 0, 0).UnixMicro() / 16, today},
		"a clock that is behind":      {today.UnixMicro() / 16, time.Unix(60, 0)},
	} {
		first := unusedProducerID(c.next, c.now)
		second := unusedProducerID(c.next, c.now.Add(time.Second))
		if first < c.next+issued || max(first-second, second-first) < issued {
			t.Errorf("%s: %d and %d follow %d", name, first, second, c.next)
		}
		if limit := today.UnixMicro(); first+issued >= limit {
			t.Errorf("%s: %d is not below the clock's %d", name, first, limit)
		}
	}
	if id := unusedProducerID(math.MaxInt64-5, today); id != math.MaxInt64 {
		t.Errorf("the last ids overflow to %d", id)
	}
}

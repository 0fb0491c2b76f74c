package mirror

import (
	"testing"
	"time"
)

func TestSizeCountsOnlyIfItProvesSomething(t *testing.T) {
	const untold = -1
	for name, c := range map[string]struct {
		state                  *state
		size, start            int64
		whole, shrunk, repeats bool
	}{
		"equal":      {state: &state{Agreed: true, OwnBytes: 9}, size: 9, whole: true},
		"empty":      {state: &state{Agreed: true}, size: untold, whole: true},
		"untold":     {state: &state{Agreed: true, OwnBytes: 9}, size: untold},
		"unreadable": {state: &state{Agreed: true, OwnBytes: -1}, size: 9},
		"leaderless": {size: 9},
		"smaller":    {state: &state{Agreed: true, OwnBytes: 9}, size: 8, shrunk: true},
		"deleted":    {state: &state{Agreed: true, OwnBytes: 9}, size: 8, start: 1, repeats: true},
		"lagging":    {state: &state{Agreed: true, Lag: time.Hour}, size: 9, repeats: true},
	} {
		first := copyState{key: key{"id", 0}, state: c.state}
		second := copyState{key: key{"id", 1}, state: &state{Agreed: true}}
		sizes := map[key]int64{}
		if c.size != untold {
			sizes[first.key] = c.size
		}
		m, shrunk := compareSizes([]copyState{first, second}, sizes, offsets{"id": {c.start, 0}})
		if m.whole["id"] != c.whole || (shrunk != nil) != c.shrunk || m.repeats != c.repeats {
			t.Errorf("%s: got %+v and %v", name, m, shrunk)
		}
	}
}

func TestMatchOfSizesEndsWithAnOutageOrWithTime(t *testing.T) {
	began := time.Unix(1000, 0)
	measure := func(last measurement, whole bool, at time.Duration) measurement {
		return measurement{time: began.Add(at), whole: map[string]bool{"id": whole}}.after(last)
	}
	matched := measure(measurement{}, true, 0)
	failed := matched
	failed.failed = began
	for name, c := range map[string]struct {
		m    measurement
		want bool
	}{
		"never measured":        {measurement{time: began}, false},
		"whole":                 {matched, true},
		"lagging since":         {measure(matched, false, time.Second), true},
		"lagging for long":      {measure(matched, false, 2*probeInterval), false},
		"during an outage":      {failed, false},
		"after an outage":       {measure(failed, false, time.Second), false},
		"whole after an outage": {measure(failed, true, time.Second), true},
	} {
		if got := c.m.matches("id", c.m.time); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

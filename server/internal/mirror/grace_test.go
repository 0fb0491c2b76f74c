package mirror

import (
	"testing"
	"time"
)

func TestClockThatJumpsAheadEndsNoGracePeriod(t *testing.T) {
	const (
		grace = 24 * time.Hour
		year  = 365 * grace
	)
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	clock := resumeClock(start, start, grace)
	for _, step := range []struct {
		uptime, ahead time.Duration
		trusted       bool
	}{
		{time.Minute, 0, false},
		{2 * time.Hour, 0, true},
		{3 * time.Hour, time.Second, true},
		{4 * time.Hour, year, false},
		{27 * time.Hour, year, false},
		{28 * time.Hour, year, true},
		{29 * time.Hour, 0, true},
	} {
		now := start.Add(step.uptime + step.ahead)
		var want time.Time
		if step.trusted {
			want = now.Add(-grace)
		}
		if got := clock.expiry(now, step.uptime, grace); !got.Equal(want) {
			t.Errorf("after %v, %v ahead: got %v, want %v", step.uptime, step.ahead, got, want)
		}
	}
}

func TestNewDirectorContinuesToWatchTheClock(t *testing.T) {
	const grace = 24 * time.Hour
	seen := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name                  string
		gap, watched, trusted time.Duration
	}{
		{"a failover", time.Second, 2 * grace, time.Hour},
		{"a failover soon after a jump", time.Second, 4 * time.Hour, 20 * time.Hour},
		{"a jump between two directors", 365 * grace, 2 * grace, grace},
	} {
		began := seen.Add(c.gap)
		clock := resumeClock(began, seen, c.watched)
		for _, uptime := range []time.Duration{c.trusted - time.Second, c.trusted} {
			got := clock.expiry(began.Add(uptime), uptime, grace)
			if got.IsZero() != (uptime < c.trusted) {
				t.Errorf("%s: the expiry is %v after %v", c.name, got, uptime)
			}
		}
	}
}

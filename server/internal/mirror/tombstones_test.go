package mirror

import (
	"slices"
	"testing"
	"time"
)

func TestCopyEndsOverALinkThatKeepsFailing(t *testing.T) {
	var o outages
	var restarts []bool
	began := scriptStart
	now := began
	for _, seconds := range []time.Duration{0, 10, 10, 10, 10, 600} {
		heard := now.Add(time.Minute)
		now = heard.Add(seconds * time.Second)
		o.note(heard, now)
		restart := o.restart(began)
		if restart {
			began = now
		}
		restarts = append(restarts, restart)
	}
	if want := []bool{false, true, true, false, false, true}; !slices.Equal(restarts, want) {
		t.Errorf("got %v, want %v", restarts, want)
	}
}

func TestErrorOfAPartitionIsAnOutageAndAnInstallIsNone(t *testing.T) {
	now := scriptStart.Add(time.Minute)
	for installed, want := range map[time.Time]bool{{}: true, now: false} {
		f := &fetcher{copier: new(copier)}
		x := &slot{located: now}
		x.progress = &progress{heard: scriptStart, installed: installed}
		f.noteOutage(x, now)
		if got := f.restartsAfterOutage(x, scriptStart); got != want {
			t.Errorf("after an install at %v: got %t", installed, got)
		}
	}
}

package mirror

import (
	"testing"
	"time"
)

func TestBacklogOfAnOutageWaitsForTheACLs(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(1e9+int64(seconds), 0) }
	var r gate
	for _, step := range []struct {
		what           string
		now, rulesRead int
		admits         bool
	}{
		{"a start with old rules", 100, 0, false},
		{"they are read", 101, 100, true},
		{"a slow pass without an outage", 109, 100, true},
		{"it is still slow", 118, 100, true},
		{"an outage", 140, 100, false},
		{"the fetch is repeated", 141, 100, false},
		{"they are read again", 142, 141, true},
	} {
		r.rulesRead = at(step.rulesRead)
		if got := r.admits(at(step.now)); got != step.admits {
			t.Errorf("%s: admits is %t", step.what, got)
		}
	}
}

func TestRecordsWaitWhileOldACLsCannotBeReplaced(t *testing.T) {
	now := time.Unix(1e9, 0)
	for _, age := range []time.Duration{time.Second, time.Minute} {
		g := gate{answered: now}
		g.obey(&poll{Hold: true, RulesAge: age, Unapplied: true}, now)
		g.obey(&poll{Hold: true}, now) // A poll that tells nothing changes nothing.
		if got := g.admits(now); got != (age < maxExposure) {
			t.Errorf("with ACLs of the age %v, admits is %t", age, got)
		}
	}
}

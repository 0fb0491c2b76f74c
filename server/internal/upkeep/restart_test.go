package upkeep

import (
	"testing"
	"time"
)

func TestLeaseKeepsOtherCommandsWaiting(t *testing.T) {
	var l lease
	start := time.Unix(0, 0)
	for _, step := range []struct {
		run     string
		after   time.Duration
		granted bool
	}{
		{"a", 0, true}, {"b", leaseTime / 2, false}, {"a", leaseTime / 2, true},
		{"b", leaseTime, false}, {"b", 2 * leaseTime, true}, {"a", 2 * leaseTime, false},
	} {
		if l.take(step.run, start.Add(step.after)) != step.granted {
			t.Errorf("%+v fails", step)
		}
	}
}

package mirror

import (
	"testing"
	"time"
)

// A partition with a problem holds no new copy back, unless the whole source is gone.
func TestMirrorLagsWhileItsSourceIsSilent(t *testing.T) {
	k := key{Topic: "orders"}
	s := &sample{Ends: offsets{"orders": {10}}}
	for silence, want := range map[time.Duration]bool{time.Second: false, graceTime: true} {
		polled := nodeStates{asked: time.Unix(1000, 0), states: map[key]*state{
			k: {Key: k, HW: 5, Problem: "refused", Silence: silence},
		}}
		if got := polled.lags(s, false); got != want {
			t.Errorf("after a silence of %v: got %t", silence, got)
		}
		if !polled.lags(s, true) {
			t.Errorf("after a silence of %v, the problem of an outage ends the hold", silence)
		}
	}
}

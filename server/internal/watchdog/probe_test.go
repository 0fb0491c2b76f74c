package watchdog

import (
	"testing"
	"time"
)

func TestSlowLink(t *testing.T) {
	for name, c := range map[string]struct {
		link, other []time.Duration // round trips in milliseconds
		slow        bool
	}{
		"slowed down":      {[]time.Duration{1, 200, 30, 200, 200}, []time.Duration{1, 1, 1}, true},
		"two outliers":     {[]time.Duration{1, 1, 1, 900, 900}, []time.Duration{1, 1, 1}, false},
		"still quick":      {[]time.Duration{1, 90, 90, 90}, []time.Duration{1, 1, 1}, false},
		"far away":         {[]time.Duration{150, 200, 200}, []time.Duration{1, 1, 1}, false},
		"this node's load": {[]time.Duration{1, 200, 200, 200}, []time.Duration{50, 50, 50}, false},
	} {
		all := []*probe{{}, {}}
		for i, trips := range [][]time.Duration{c.link, c.other} {
			for _, millis := range trips {
				all[i].noteRoundTrip(millis * time.Millisecond)
			}
		}
		if got := all[0].isSlow(all); got != c.slow {
			t.Errorf("%s: slow is %t", name, got)
		}
	}
}

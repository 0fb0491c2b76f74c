package watchdog

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"oncelog/cluster"
)

// brokers returns n brokers with the ids 10, 20 and so on.
func brokers(n int32, fenced ...int32) (all []*cluster.Broker) {
	for id := int32(10); id <= 10*n; id += 10 {
		all = append(all, &cluster.Broker{ID: id, Fenced: slices.Contains(fenced, id)})
	}
	return all
}

func TestTargets(t *testing.T) {
	for name, c := range map[string]struct {
		brokers []*cluster.Broker
		self    int32
		want    string
	}{
		"alone":                    {brokers(1), 10, "[]"},
		"all of a small cluster":   {brokers(5, 10), 30, "[40 50 10 20]"},
		"the next ones":            {brokers(9), 20, "[30 40 50 60]"},
		"around the ring":          {brokers(9), 90, "[10 20 30 40]"},
		"past the fenced ones":     {brokers(9, 80, 10), 60, "[70 90 20 30]"},
		"not registered yet":       {brokers(9), 75, "[80 90 10 20]"},
		"nearly all others fenced": {brokers(6, 10, 20, 30, 40), 50, "[60]"},
	} {
		if got := fmt.Sprint(targets(c.brokers, c.self)); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestEveryBrokerIsProbedEqually(t *testing.T) {
	all := brokers(100, 10, 20, 500)
	probers := map[int32]int{}
	all = slices.DeleteFunc(all, func(b *cluster.Broker) bool { return b.ID == 700 })
	for _, b := range all {
		for _, id := range targets(all, b.ID) {
			if !b.Fenced {
				probers[id]++
			}
		}
	}
	for _, b := range all {
		if n := probers[b.ID]; b.Fenced && n != 0 || !b.Fenced && n != maxProbes {
			t.Errorf("%d nodes probe %+v", n, b)
		}
	}
}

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

package quorum

import (
	"fmt"
	"testing"
	"time"
)

func misses(ids ...int32) *pulse {
	p := &pulse{Misses: map[int32]string{}}
	for _, id := range ids {
		p.Misses[id] = "broker"
	}
	return p
}

func TestFindSuspects(t *testing.T) {
	well := new(pulse)
	ill := &pulse{Fault: "disk"}
	// Node 3 leads. A nil pulse is that of a silent node, and "!" marks a certain finding.
	for _, c := range []struct {
		pulses []*pulse
		want   string
	}{
		{[]*pulse{well, well, well}, ""},
		{[]*pulse{nil, misses(1), misses(1)}, "1!"},
		{[]*pulse{misses(3), misses(3), well}, "3!"},
		{[]*pulse{well, well, misses(1, 2)}, "3!"},
		{[]*pulse{well, well, ill}, "3!"},
		{[]*pulse{misses(3), well, well}, "1"},
		{[]*pulse{well, well, misses(1)}, "1"},
		{[]*pulse{well, misses(1), well}, "1"},
		{[]*pulse{misses(2), misses(1), well}, "2"},
		{[]*pulse{ill, ill, well}, ""},
		{[]*pulse{nil, ill, misses(1)}, ""},
		{[]*pulse{misses(2), misses(3), misses(1)}, ""},
		{[]*pulse{nil, ill, misses(1), misses(1), misses(1)}, "2!1!"},
	} {
		var voters []int32
		pulses := map[int32]*pulse{}
		got := ""
		for i, p := range c.pulses {
			voters = append(voters, int32(i+1))
			pulses[int32(i+1)] = p
		}
		for _, f := range findSuspects(voters, nil, pulses, 3) {
			got += fmt.Sprint(f.Node)
			if f.certain {
				got += "!"
			}
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", appendMessage(nil, c.pulses)[2:], got, c.want)
		}
	}
}

func TestVerdictWaitsForOneLinkAndOutlastsItsFinding(t *testing.T) {
	var v verdict
	link := []finding{{Suspect{Node: 1}, false}}
	sure := []finding{{Suspect{Node: 2}, true}}
	got := ""
	history := [][]finding{link, nil, link, link, link, nil, sure, nil, nil, nil, nil}
	for now, found := range history {
		v.update(found, time.Duration(now), 2)
		got += "."
		if v.suspects != nil {
			got += fmt.Sprint(v.suspects[0].Node)
		}
	}
	if want := ".....1.1.2.2.2.2."; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestFalseAlarmDoublesTheTimeout(t *testing.T) {
	mo := &monitor{timeout: time.Second, peers: map[int32]*silence{2: {}}}
	w := &watch{last: status{Pulse: new(pulse)}}
	untilSilent := func() (took time.Duration) {
		w.received++
		for mo.silent(2, w, 0); !mo.silent(2, w, sampleInterval); {
			took += sampleInterval
		}
		return took + sampleInterval
	}
	first := untilSilent()
	second := untilSilent()
	mo.now += lenientPeriod
	if third := untilSilent(); first != time.Second || second != 2*first || third != first {
		t.Errorf("silent after %v, %v and %v", first, second, third)
	}
}

func TestSlowFlushesAreRelative(t *testing.T) {
	for millis, want := range map[[3]time.Duration]bool{
		{100, 2, 10}: true, {100, 0, 1}: true,
		{100, 2, 11}: false, {100, 0, 0}: false, {49, 1, 1}: false,
	} {
		pulses := map[int32]*pulse{}
		for id, n := range millis {
			pulses[int32(id)] = &pulse{Flush: n * time.Millisecond}
		}
		if got := flushesSlowly(0, pulses[0].Flush, pulses); got != want {
			t.Errorf("%d ms: %t", millis, got)
		}
	}
}

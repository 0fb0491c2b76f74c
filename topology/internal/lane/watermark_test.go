package lane

import "testing"

// watermarkAfter returns that of a lane behind the stages "derived" and "other", which have two
// lanes each. The first follows a source of the topic "in", and the second reads a topic itself.
func watermarkAfter(otherInput string, notices ...notice) int64 {
	reader := &Stage{Input: "last", Clock: EventTime}
	plan := &Plan{Streams: map[string]int32{"first": 2, "last": 2}, Stages: []*Stage{
		{Name: "source", Input: "in", Sends: []string{"first"}},
		{Name: "derived", Input: "first", Sends: []string{"last"}},
		{Name: "other", Input: otherInput, Sends: []string{"last"}},
		reader,
	}}
	plan.Resolve()
	s := &Session{stage: reader}
	p := &Progress{Upstream: map[string][]Mark{}}
	for _, n := range notices {
		n.Lanes = 2
		s.applyNotice(p, n)
	}
	return p.Watermark
}

func TestIdleLaneFollowsOnlyWhatItWillNotReadItself(t *testing.T) {
	others := []notice{{Stage: "other", Millis: 60}, {Stage: "other", Lane: 1, Millis: 60}}
	idle := func(lane int32) notice {
		return notice{Stage: "derived", Lane: lane, Millis: 10, Idle: true}
	}
	active := notice{Stage: "derived", Lane: 1, Millis: 50}
	for _, c := range []struct {
		otherInput string
		notices    []notice
		want       int64
	}{
		{"elsewhere", []notice{idle(0), idle(1), idle(0)}, 60},
		{"elsewhere", []notice{active, idle(0)}, 10},
		{"in", []notice{idle(0), idle(1), idle(0)}, 10},
	} {
		if got := watermarkAfter(c.otherInput, append(others, c.notices...)...); got != c.want {
			t.Errorf("%v: the watermark is %d", c, got)
		}
	}
}

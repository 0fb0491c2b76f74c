package lane

import "testing"

// watermarkAfter returns that of a lane behind the stages a and b, which have two lanes each.
func watermarkAfter(notices ...notice) int64 {
	s := &Session{stage: &Stage{Upstream: []string{"a", "b"}}}
	p := &Progress{Upstream: map[string][]Mark{}}
	for _, n := range notices {
		n.Lanes = 2
		s.applyNotice(p, n)
	}
	return p.Watermark
}

func TestIdleLaneFollowsItsSiblingsOnlyInASource(t *testing.T) {
	for derived, want := range map[bool]int64{false: 50, true: 10} {
		got := watermarkAfter(
			notice{Stage: "b", Lane: 0, Millis: 10, Idle: true},
			notice{Stage: "b", Lane: 1, Millis: 10, Idle: true},
			notice{Stage: "a", Lane: 0, Millis: 10, Idle: true, Derived: derived},
			notice{Stage: "a", Lane: 1, Millis: 50, Derived: derived},
			notice{Stage: "a", Lane: 0, Millis: 10, Idle: true, Derived: derived},
			notice{Stage: "b", Lane: 0, Millis: 60},
			notice{Stage: "b", Lane: 1, Millis: 60})
		if got != want {
			t.Errorf("derived %t: the watermark is %d, want %d", derived, got, want)
		}
	}
}

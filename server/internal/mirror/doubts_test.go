package mirror

import (
	"testing"
	"time"
)

func TestLogThatAwaitsItsNewCopyIsUncompared(t *testing.T) {
	copies := []copyState{
		{topic: "agreed", state: &state{Agreed: true}},
		{topic: "recopying", state: &state{Recopying: true}},
		{topic: "held", state: &state{Agreed: true, ReadyEnd: 5}},
	}
	all := func(string) bool { return true }
	got, _ := uncompared(copies, all, time.Minute, 0, new(memory))
	if got["agreed"] || !got["recopying"] || !got["held"] {
		t.Errorf("got %v", got)
	}
}

func TestPartitionOfAnEarlierRoundIsUncompared(t *testing.T) {
	copies := []copyState{
		{topic: "earlier", state: &state{Agreed: true, Compared: 1}},
		{topic: "current", state: &state{Agreed: true, Compared: 2}},
	}
	got, _ := uncompared(copies, func(string) bool { return true }, time.Minute, 2, new(memory))
	if !got["earlier"] || got["current"] {
		t.Errorf("got %v", got)
	}
}

func TestRightsWaitForACopyThatMayDiffer(t *testing.T) {
	since := map[int32]time.Time{1: time.Unix(1, 0)}
	m := &memory{
		Unverified: unverified{"id": since, "kept": since},
		Deleted:    map[string]deletion{"kept": {}},
	}
	for name, c := range map[string]struct {
		copyState
		differs bool
	}{
		"equal":      {copyState{key: key{"id", 0}, state: new(state)}, false},
		"unverified": {copyState{key: key{"id", 1}, state: new(state)}, true},
		"deleted":    {copyState{key: key{"kept", 1}, state: new(state)}, false},
		"in a gap":   {copyState{key: key{"id", 0}, state: &state{Problem: errGap.Error()}}, true},
	} {
		if got := m.mayDiffer(c.copyState); got != c.differs {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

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

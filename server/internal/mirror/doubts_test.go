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
	got, _ := uncompared(copies, all, time.Minute, new(memory))
	if got["agreed"] || !got["recopying"] || !got["held"] {
		t.Errorf("got %v", got)
	}
}

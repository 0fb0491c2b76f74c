package outbox

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
)

func TestTrimKeepsTheNewestMarksAndThoseWithDebts(t *testing.T) {
	marks := Marks{}
	for i := range 1000 {
		marks[fmt.Sprint("topic-", i)] = Mark{
			ID: "0123456789ab/0123456789ab", Time: 1_800_000_000_000 + int64(i), Since: 1 << 20,
			Ends: slices.Repeat([]End{{1 << 20, 1 << 31, 7}}, 6),
		}
	}
	dropped := marks.Trim(map[string]int64{"topic-0": 0})
	encoded, _ := json.Marshal(marks)
	if len(encoded) > maxMarkBytes || len(encoded) < maxMarkBytes*3/4 {
		t.Errorf("the marks take %d bytes", len(encoded))
	}
	if len(dropped)+len(marks) != 1000 || dropped[0] != "topic-1" ||
		marks["topic-0"].ID == "" || marks["topic-999"].ID == "" {
		t.Errorf("%d marks are left, and %.3q were dropped", len(marks), dropped)
	}
}

package relay

import (
	"testing"
	"time"
)

func TestTopicThatHasHadRowsGetsTimeForItsRestore(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		known, moves bool
		missing      time.Duration
	}{
		{false, false, time.Second}, {false, true, time.Minute},
		{true, false, time.Minute}, {true, true, 2 * time.Hour},
	} {
		h := &hold{since: now.Add(-c.missing)}
		if new(holds).mayMove(h, &badRow{fault: missingTopic, problem: errUnsure}, c.known,
			now) != c.moves {
			t.Errorf("%+v is wrong", c)
		}
	}
}

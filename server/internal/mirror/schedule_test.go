package mirror

import (
	"context"
	"testing"
	"time"
)

func TestForcedAttemptsYieldOnlyWhileRecordsAreCopiedWithoutAPass(t *testing.T) {
	var s schedule
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	s.afterSettings(at(0), at(6), 1, context.Canceled)
	s.afterRound(at(0), true)
	s.afterRound(at(7), false) // No pass was due.
	s.afterSettings(at(8), at(14), 1, context.Canceled)
	s.afterRound(at(8), true)
	if s.starves(at(1)) {
		t.Error("a dry run waits for a source that is silent")
	}
	if !s.starves(at(14)) {
		t.Error("dry runs end every slow pass")
	}
	s.afterSettings(at(15), at(25), 1, nil)
	s.afterRound(at(15), false)
	if s.starves(at(25)) {
		t.Error("a dry run waits after a whole pass")
	}
}

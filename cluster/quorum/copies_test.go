package quorum

import "testing"

// The calls of a process may arrive after its successor's. They must not make it a clone.
func TestOnlyARivalThatHasReadItsRefusalIsExpelled(t *testing.T) {
	h := hello{From: testStatus(2), Unaware: true}
	rival := expulsion{incarnation: h.From.Incarnation, why: ErrClone, unproven: true}
	watched := expulsion{incarnation: h.From.Incarnation, why: ErrClone}
	if rival.concerns(&h) || !watched.concerns(&h) {
		t.Error("only a watched process is known to run before it has read a refusal")
	}
	h.Unaware = false
	if !rival.concerns(&h) {
		t.Error("a rival that calls again is not expelled")
	}
}

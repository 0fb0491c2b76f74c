package quorum

import "testing"

func TestLeaderWithoutAnAppliedEntryHasForked(t *testing.T) {
	for answer, want := range map[Answer]bool{
		{Leader: -1, Lacks: true}:               false,
		{Leader: -1, Ahead: true}:               false,
		{Leader: 1}:                             false,
		{Leader: -1, Lacks: true, Ahead: true}:  true,
		{Leader: -1, Lacks: true, Parted: true}: true,
		{Leader: 1, Lacks: true}:                true,
	} {
		if answer.Forked() != want {
			t.Errorf("%+v has forked: %t", answer, !want)
		}
	}
}

package brokertest

import (
	"strings"
	"testing"
)

func TestOnlyTheKnownRaceOfRaftIsRemovedFromALog(t *testing.T) {
	const (
		raft   = "github.com/hashicorp/raft."
		reader = raft + "updateLastAppended"
		writer = raft + "(*Raft).startStopReplication"
		logged = "time=0 level=ERROR\n"
	)
	access := func(kind, function string) string {
		return kind + " at 0x00c0019711f8 by goroutine 370:\n  " + function + "()\n      a.go:1\n\n"
	}
	for accesses, known := range map[string]bool{
		access("Read", reader) + access("Previous write", writer):              true,
		access("Write", writer) + access("Previous read", reader):              true,
		access("Read", reader) + access("Previous write", "oncelog/cluster.f"): false,
		access("Read", "oncelog/cluster.f") + access("Previous write", writer): false,
		access("Read", "f()\n  "+reader) + access("Previous write", writer):    false,
		access("Write", reader) + access("Previous write", writer):             false,
	} {
		log := logged + raceRule + "WARNING: DATA RACE\n" + accesses + logged + raceRule + logged
		var filter raceFilter
		var got strings.Builder
		for line := range strings.Lines(log) {
			got.WriteString(filter.pass(line))
		}
		want := log
		if known {
			want = strings.Repeat(logged, 3)
		}
		if got.String() != want || filter.removed != known {
			t.Errorf("got\n%s\nwant\n%s", &got, want)
		}
	}
}

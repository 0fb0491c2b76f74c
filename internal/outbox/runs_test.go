package outbox

import "testing"

func TestShared(t *testing.T) {
	first := Run{1, 0}
	for name, c := range map[string]struct {
		receipt Receipt
		count   Count
		want    int64
	}{
		"the brokers are behind": {
			Receipt{Sent: 3, Runs: Runs{first}}, Count{Sent: 9, Runs: Runs{first, {2, 5}}}, 3,
		},
		"the database is behind": {
			Receipt{Sent: 9, Runs: Runs{first, {2, 5}}}, Count{Sent: 4, Runs: Runs{first}}, 4,
		},
		"kept rows are being sent again": {
			Receipt{Sent: 3, Runs: Runs{first, {2, 5}}},
			Count{Sent: 9, Runs: Runs{first, {2, 5}}}, 3,
		},
		"both went back within a run": {
			Receipt{Sent: 20, Runs: Runs{first}}, Count{Sent: 15, Runs: Runs{first, {2, 5}}}, 5,
		},
		"both have a later run": {
			Receipt{Sent: 8, Runs: Runs{first, {3, 6}}},
			Count{Sent: 15, Runs: Runs{first, {2, 5}}}, 5,
		},
		"the fork is before all known runs": {
			Receipt{Sent: 8, Runs: Runs{{3, 6}}}, Count{Sent: 15, Runs: Runs{{2, 5}}}, 0,
		},
		"the known runs do not overlap": {
			Receipt{Sent: 5, Runs: Runs{first}}, Count{Sent: 15, Runs: Runs{{2, 5}}}, 5,
		},
		"a receipt has no runs": {Receipt{Sent: 5}, Count{Sent: 15, Runs: Runs{first}}, 5},
	} {
		if got := Shared(c.receipt, c.count); got != c.want {
			t.Errorf("%s: they share %d rows, want %d", name, got, c.want)
		}
	}
}

func TestOnlyTheLastRunsAreKept(t *testing.T) {
	var runs Runs
	for i := range int64(2 * maxRuns) {
		runs = runs.Begin(Run{i, i})
	}
	if len(runs) != maxRuns || runs[0].Name != maxRuns {
		t.Errorf("the runs are %v", runs)
	}
}

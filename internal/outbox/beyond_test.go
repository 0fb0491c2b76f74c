package outbox

import "testing"

func TestHistoryWithoutTheCountsRunIsNotTakenForItsOwn(t *testing.T) {
	first := Runs{{Name: 1}}
	count := Count{Sent: 105, Runs: first.Begin(Run{Name: 2, After: 100})}
	fork := Receipt{Sent: 100, Runs: first}
	for i := range int64(2 * maxRuns) {
		fork.Runs = fork.Runs.Begin(Run{Name: 10 + i, After: fork.Sent})
		fork.Sent += 10
		if Shared(fork, count) > 100 && !IsBeyond(fork, count) {
			t.Errorf("the fork is unnoticed after %d runs", i+1)
		}
	}
	if IsBeyond(fork, Count{Sent: fork.Sent - 1, Runs: fork.Runs}) {
		t.Error("a count of the same history cannot be compared")
	}
}

package survey

import (
	"errors"
	"testing"

	"oncelog/protocol/report"
)

func TestRatesAverageTheLastMinuteOfEachNode(t *testing.T) {
	at := func(seconds, commits, aborts int64) report.Traffic {
		return report.Traffic{
			TimeMillis:   seconds * 1000,
			Transactions: &report.EndedTransactions{Commits: commits, Aborts: aborts},
		}
	}
	restarted := at(100, 20, 0)
	restarted.Transactions.SinceMillis = 90_000
	var sum TransactionRates
	for i, node := range []struct {
		now     report.Traffic
		history []report.Traffic
		err     error
	}{
		{at(100, 600, 30), []report.Traffic{at(35, 0, 0), at(50, 100, 5), at(65, 590, 5)}, nil},
		{restarted, []report.Traffic{at(75, 900, 0), at(99, 20, 0)}, nil},
		{at(100, 20, 0), nil, errNoSample},
		{report.Traffic{TimeMillis: 9000}, []report.Traffic{{}}, errNotCounted},
	} {
		if err := sum.add(node.now, node.history); !errors.Is(err, node.err) {
			t.Errorf("node %d: got %v, want %v", i, err, node.err)
		}
	}
	if sum.Commits != 12 || sum.Aborts != 0.5 || sum.Nodes != 2 {
		t.Errorf("%+v", sum)
	}
}

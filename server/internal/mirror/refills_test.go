package mirror

import (
	"fmt"
	"testing"

	"oncelog/cluster"
)

func TestLedgerReliesOnNothingThatALogHasLost(t *testing.T) {
	whole := &ledger{
		Sample: &sample{Log: "txns", Ends: offsets{"id": {9}, "txns": {9}}},
		Cut:    &consistentPoint{Ends: offsets{"id": {5}, "txns": {5}}},
	}
	for name, c := range map[string]struct {
		topic   string
		shortAt *int64
		want    string
	}{
		"nothing":             {"orders", nil, "map[id:[9] txns:[9]]"},
		"above the point":     {"orders", new(int64(5)), "map[id:[5]]"},
		"below the point":     {"orders", new(int64(4)), "map[]"},
		"the transaction log": {cluster.TransactionState, new(int64(0)), "map[id:[5]]"},
	} {
		next := whole.afterLosses([]copyState{
			{topic: c.topic, key: key{"id", 0}, state: &state{ShortAt: c.shortAt}},
		})
		got := fmt.Sprint(next.reliedOn())
		if got != c.want || next.Shortened != (c.shortAt != nil) {
			t.Errorf("%s: it relies on %s, and Shortened is %t", name, got, next.Shortened)
		}
	}
}

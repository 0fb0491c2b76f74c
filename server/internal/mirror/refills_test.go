package mirror

import (
	"encoding/json"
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
		"above the point":     {"orders", new(int64(5)), "map[id:[5] txns:[9]]"},
		"below the point":     {"orders", new(int64(4)), "map[id:[4] txns:[9]]"},
		"the transaction log": {cluster.TransactionState, new(int64(0)), "map[id:[0] txns:[9]]"},
	} {
		next := whole.afterLosses([]copyState{
			{topic: c.topic, key: key{"id", 0}, state: &state{ShortAt: c.shortAt}},
		})
		got := fmt.Sprint(next.reliedOn())
		if got != c.want || (next.Cut == nil) != (name == "below the point") {
			t.Errorf("%s: it relies on %s, and its point is %v", name, got, next.Cut)
		}
	}
}

func TestRefilledOffsetsCountAsLostAndUnread(t *testing.T) {
	refilled := copyState{topic: "orders", key: key{"id", 0}, state: &state{HW: 12, End: 12}}
	l := &ledger{Sample: &sample{Ends: offsets{"id": {9}}}, Short: shortEnds{"id": {0: 2}}}
	if n := l.lacking(refilled); n != 7 {
		t.Errorf("it lacks %d offsets", n)
	}
	f := &forcing{ledger: l, memory: new(memory)}
	r := f.newRewind([]copyState{refilled}, map[string][]cluster.MirrorCut{"orders": {{End: 12}}})
	if end := r["orders"][0].End; end != 2 {
		t.Errorf("groups may stay at %d", end)
	}
}

func TestPointEndsIfAnUndeletedTopicHasLostRecords(t *testing.T) {
	l := &ledger{
		Sample: &sample{Kept: offsets{"id": {9}}}, Cut: &consistentPoint{Kept: offsets{"id": {9}}},
	}
	short := copyState{topic: "orders", key: key{"id", 0}, state: &state{ShortAt: new(int64(4))}}
	next := l.afterLosses([]copyState{short})
	if l.reliedOn().of(short.key) != 9 || next.reliedOn().of(short.key) != 4 || next.Cut != nil {
		t.Errorf("%v became %v, with the point %v", l.reliedOn(), next.reliedOn(), next.Cut)
	}
}

func TestCleanerMustPassNeitherAPointNorWhatIsOpenAtIt(t *testing.T) {
	k := key{"id", 0}
	p := &consistentPoint{Ends: offsets{"id": {9}}, Unstable: []position{{k, 5}}}
	for cleaned, want := range map[int64]bool{0: false, 5: false, 6: true, 10: true} {
		if got := p.isBrokenBy(copyState{key: k, state: &state{cleaned: cleaned}}); got != want {
			t.Errorf("cleaned up to %d: got %t", cleaned, got)
		}
	}
}

func TestLedgerThatHasHadASuccessorBeginsAnew(t *testing.T) {
	l := &ledger{Sample: new(sample), Cut: new(consistentPoint)}
	for name, c := range map[string]struct {
		own, latest int64
		want        bool
	}{
		"the latest": {70, 70, false}, "an earlier one": {70, 71, true}, "of v0.5.0": {0, 9, true},
	} {
		var loaded ledger
		data, _ := json.Marshal(l.afterRollback(c.own, c.latest))
		if err := json.Unmarshal(data, &loaded); err != nil {
			t.Fatal(err)
		}
		unsure := loaded.unsureAt(
			&sample{Ends: offsets{"live": {1}, "longer": {1}}, Kept: offsets{"kept": {1}}},
			&memory{Postponed: map[string]*postponement{"longer": {}}})
		isNew := loaded.Cut == nil && loaded.Short != nil && fmt.Sprint(unsure) == "[kept longer]"
		if isNew != c.want {
			t.Errorf("%s: %+v", name, loaded)
		}
	}
}

package idempotence

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"oncelog/controlmarkers"
	"oncelog/protocol"
)

// After a rollback to any offset above the high watermark, a table equals one that never saw the
// removed batches. A rollback beyond the journal is refused.
func TestRollbackEqualsReplay(t *testing.T) {
	const (
		transactional = 1 << 4
		control       = 1 << 5
	)
	apply := func(table *Table, h protocol.BatchHeader) {
		if h.Control() {
			table.ApplyMarker(&h, controlmarkers.Marker{CoordinatorEpoch: h.BaseSequence}, 1)
		} else {
			table.Apply(&h, 1)
		}
	}
	state := func(table *Table) []byte {
		snapshot := table.AppendSnapshot(nil)
		return table.AppendWindows(snapshot, snapshot)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	table := New()
	table.StartJournal(0)
	var log []protocol.BatchHeader // one offset each
	grow := func(n int) {
		for range n {
			log = append(log, protocol.BatchHeader{
				BaseOffset: int64(len(log)), ProducerID: rng.Int64N(int64(3 + len(log)/50)),
				ProducerEpoch: int16(len(log) / 100), BaseSequence: rng.Int32N(99),
				Attributes: transactional | control*int16(rng.IntN(3)/2),
			})
			apply(table, log[len(log)-1])
		}
	}
	for committed := 0; committed < 500; {
		grow(rng.IntN(20))
		committed += rng.IntN(len(log)-committed+1) / 2
		table.FirstUnstable(int64(committed))
		log = log[:committed+rng.IntN(len(log)-committed+1)]
		if committed > 0 && table.Rollback(int64(committed-1)) || !table.Rollback(int64(len(log))) {
			t.Fatalf("the journal does not begin at %d", committed)
		}
		want := New()
		for _, h := range log {
			apply(want, h)
		}
		open, _ := table.Open()
		wantOpen, _ := want.Open()
		if !bytes.Equal(state(table), state(want)) || open != wantOpen ||
			table.FirstUnstable(int64(committed)) != want.FirstUnstable(int64(committed)) {
			t.Fatalf("the state after a rollback to %d differs from a replay", len(log))
		}
	}
	from := len(log)
	grow(maxJournalEntries + 1)
	if table.Rollback(int64(from)) || !table.Rollback(int64(len(log)-maxJournalEntries/2)) {
		t.Error("a full journal must keep only its newer half")
	}
}

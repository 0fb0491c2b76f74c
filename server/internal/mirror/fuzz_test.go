package mirror

import (
	"testing"

	"oncelog/cluster"
	"oncelog/protocol"
)

// FuzzBatches gives the copier and the scanner whatever a source may send.
func FuzzBatches(f *testing.F) {
	key := []byte{0, 0, 0, 1, 'a'}
	value := make([]byte, 40)
	batch, err := protocol.AppendBatch(nil, protocol.BatchSpec{ProducerID: 1},
		[]protocol.Record{{Key: key, Value: value}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(append([]byte(batch), batch[:30]...))
	f.Fuzz(func(t *testing.T, records []byte) {
		found, _ := inspect(records, 0, -1, 100_000)
		n := found.bytes
		_, _ = newComparison(0, 1, batchesOf(batch)).step(records, 1)
		table := &offsetTable{
			committed: map[offsetKey]storedOffset{},
			pending:   map[int64]map[offsetKey]storedOffset{},
		}
		s := &scanner{im: new(cluster.Image)}
		e := new(txnRanges)
		for rest := records[:n]; len(rest) > 0; {
			var b protocol.Batch
			var err error
			b, rest, err = protocol.SplitBatch(rest)
			if err != nil {
				t.Fatalf("a part of a batch is accepted: %v", err)
			}
			_ = table.apply(b)
			_ = s.addRun(e, map[int64]*run{}, b, true)
			_ = s.addEvents(e, map[string]event{}, b, 0)
		}
	})
}

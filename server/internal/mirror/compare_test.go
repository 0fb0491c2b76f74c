package mirror

import (
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"

	"oncelog/protocol"
)

func batchesOf(log ...protocol.Batch) batchesFrom {
	return func(offset int64) iter.Seq2[protocol.Batch, error] {
		return func(yield func(protocol.Batch, error) bool) {
			for _, b := range log {
				if b.Header().LastOffset() >= offset && !yield(b, nil) {
					return
				}
			}
		}
	}
}

func endOf(log []protocol.Batch) int64 {
	if len(log) == 0 {
		return 0
	}
	return log[len(log)-1].Header().LastOffset() + 1
}

// grow appends n batches whose values name a history. All timestamps and epochs are equal.
func grow(
	t *testing.T, rng *rand.Rand, log []protocol.Batch, history string, n int,
) []protocol.Batch {
	log = slices.Clone(log)
	for range n {
		records := make([]protocol.Record, 1+rng.IntN(4))
		for i := range records {
			records[i] = protocol.Record{
				OffsetDelta: int32(i), Key: fmt.Append(nil, i), Value: []byte(history),
			}
		}
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{ProducerID: -1}, records)
		if err != nil {
			t.Fatal(err)
		}
		b.SetBase(endOf(log), 0)
		log = append(log, b)
	}
	return log
}

// compact removes some batches but the last, and some records but the first of each batch.
func compact(t *testing.T, rng *rand.Rand, log []protocol.Batch) (kept []protocol.Batch) {
	keepOneIn := 1 + rng.IntN(20)
	for i, b := range log {
		if i < len(log)-1 && rng.IntN(keepOneIn) > 0 {
			continue
		}
		b, err := b.Filter(nil, protocol.FilterOptions{
			Keep:    func(i int) bool { return i == 0 || rng.IntN(2) == 0 },
			Horizon: rng.Int64N(2) * 99,
		})
		if err != nil {
			t.Fatal(err)
		}
		kept = append(kept, b)
	}
	return kept
}

// runComparison serves the fetches of a comparison from a log, in responses of random sizes.
func runComparison(rng *rand.Rand, c *comparison, source []protocol.Batch, start int64) error {
	for range 10_000 {
		var done bool
		var err error
		if c.offset() < start || c.offset() > endOf(source) {
			done, err = c.outOfRange(start)
		} else {
			var records []byte
			for b := range batchesOf(source...)(c.offset()) {
				records = append(records, b...)
			}
			done, err = c.step(records[:min(len(records), rng.IntN(400))], endOf(source))
		}
		if done || err != nil {
			return err
		}
	}
	return errors.New("the comparison does not end")
}

func TestComparison(t *testing.T) {
	outcomes := map[string]int{}
	for seed := range uint64(3000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		common := grow(t, rng, nil, "common", rng.IntN(40))
		ours := grow(t, rng, common, "first", 1+rng.IntN(20))
		source := grow(t, rng, ours, "first", rng.IntN(20))
		putBack := rng.IntN(2) == 0
		if putBack {
			source = grow(t, rng, common, "second", rng.IntN(40))
		}
		if rng.IntN(2) == 0 {
			source = compact(t, rng, source)
			ours = compact(t, rng, ours)
		}
		start := rng.Int64N(2) * rng.Int64N(endOf(source)+1)
		// The source differs visibly if it is shorter, or has a later batch where the copy has one.
		differs := endOf(source) < endOf(ours)
		proves := false
		for b := range batchesOf(source...)(start) {
			h := b.Header()
			from := max(h.BaseOffset, start)
			for own := range batchesOf(ours...)(from) {
				overlaps := own.Header().BaseOffset <= h.LastOffset()
				differs = differs || overlaps && putBack && h.BaseOffset >= endOf(common)
				proves = proves || overlaps && !putBack && h.LastOffset()+1 == endOf(ours)
				break
			}
		}
		c := newComparison(0, endOf(ours), batchesOf(ours...))
		err := runComparison(rng, c, source, start)
		if differs != (err == errDiffers) || !differs && err != nil || c.proves() != proves {
			t.Fatalf("seed %d: %v, proves %t; want differs %t, proves %t",
				seed, err, c.proves(), differs, proves)
		}
		outcomes[fmt.Sprint(differs, proves)]++
	}
	if len(outcomes) != 3 {
		t.Errorf("the seeds reach only %v", outcomes)
	}
}

func TestEmptiedBatchOfAnotherTimeProvesNothing(t *testing.T) {
	at := func(timestamp int64) protocol.Batch {
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{BaseTimestamp: timestamp},
			[]protocol.Record{{Value: []byte("v")}})
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for timestamp, want := range map[int64]bool{1000: true, 2000: false} {
		emptied, err := at(timestamp).Filter(nil,
			protocol.FilterOptions{Keep: func(int) bool { return false }})
		if err != nil {
			t.Fatal(err)
		}
		c := newComparison(0, 1, batchesOf(at(1000)))
		done, err := c.step(emptied, 1)
		if !done || err != nil || c.proves() != want {
			t.Errorf("at %d: done %t, %v, proves %t", timestamp, done, err, c.proves())
		}
	}
}

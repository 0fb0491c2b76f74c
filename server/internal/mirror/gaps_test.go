package mirror

import (
	"slices"
	"testing"

	"oncelog/protocol"
)

func TestSearchFindsTheFirstAndTheLastGap(t *testing.T) {
	batch := func(base int64, offsets, records int32) protocol.BatchHeader {
		return protocol.BatchHeader{
			BaseOffset: base, LastOffsetDelta: offsets - 1, NumRecords: records,
		}
	}
	var s gapSearch
	for _, h := range []protocol.BatchHeader{
		batch(0, 2, 2), batch(5, 1, 1), batch(8, 2, 2), batch(10, 5, 0), batch(15, 1, 1),
	} {
		s.add(h)
	}
	if want := []gap{{2, 5, 1, 5}, {10, 10, 0, 15}}; !slices.Equal(s.found, want) {
		t.Fatalf("found %v, want %v", s.found, want)
	}
	if last := s.found[1]; !last.isFilledBy(batch(10, 5, 5)) || last.isFilledBy(batch(10, 5, 0)) {
		t.Error("only a batch with more records fills the last gap")
	}
	later := s
	later.trim(5)
	later.add(batch(5, 1, 1))
	later.add(batch(8, 2, 2))
	if want := []gap{{6, 8, 2, 8}, {10, 10, 0, 15}}; !slices.Equal(later.found, want) {
		t.Errorf("after a trim, found %v, want %v", later.found, want)
	}
	trimmed := s.gapsFrom(3)
	if len(trimmed) != 2 || !trimmed[0].isFilledBy(batch(2, 3, 3)) {
		t.Errorf("a start within a gap and a batch of the source hides it: %v", trimmed)
	}
	if left := s.gapsFrom(15); left != nil {
		t.Errorf("%v are below the start", left)
	}
}

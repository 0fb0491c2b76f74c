package partition

import (
	"slices"
	"testing"

	"oncelog/internal/vfs"
)

// The follower's batches from offset 2 on have the leader's epoch, but other bounds.
func TestMirrorsFollowerTruncatesAnotherHistoryOfTheSource(t *testing.T) {
	for _, promoted := range []bool{false, true} {
		leader := leadMirror(t, vfs.NewMem(), 6)
		appendMirrored(t, leader, 6, batchesAt(t, 1, 0, 2, 4, 6, 8))
		p := leadMirror(t, vfs.NewMem(), 5)
		appendMirrored(t, p, 5, batchesAt(t, 1, 0, 3, 5))
		if promoted {
			p.Mirror().SetCopy(false)
			must(t, p.Mirror().Cut(10, 5, 6, start))
		}
		for f := follow(t, p, 6); ; {
			at, err := f.Position()
			must(t, err)
			res, err := leader.Read(ReadRequest{
				Offset: at.End, Isolation: ReadLogEnd, CurrentLeaderEpoch: 6,
				LastFetchedEpoch: at.LastEpoch, LastBatch: at.LastBatch,
			})
			must(t, err)
			res.Slice.Release()
			if res.Diverging == nil {
				break
			}
			must(t, f.Diverged(*res.Diverging, start))
		}
		if got := baseOffsets(t, p); slices.Contains(got, 3) {
			t.Errorf("promoted=%t: the follower keeps the batches %v", promoted, got)
		}
	}
}

// A batch that compaction has rewritten proves nothing, and is no lost record either.
func TestMirrorsFollowerCopiesACompactedLogThatItCannotCompare(t *testing.T) {
	leader := leadMirror(t, vfs.NewMem(), 6)
	appendMirrored(t, leader, 6, batchesAt(t, 1, 0, 4, 6))
	res, err := leader.Read(ReadRequest{
		Offset: 6, Isolation: ReadLogEnd, CurrentLeaderEpoch: 6, LastFetchedEpoch: 1, LastBatch: 1,
	})
	must(t, err)
	res.Slice.Release()
	if res.Diverging == nil || res.Diverging.EndOffset != 0 || res.Gap != 6 {
		t.Errorf("it diverges at %v, with a gap of %d", res.Diverging, res.Gap)
	}
}

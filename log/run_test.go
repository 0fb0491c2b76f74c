package log

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"oncelog/internal/vfs"
)

// Appending runs leaves the same files as appending each batch alone, whichever limit rolls the
// segments, and needs far fewer writes.
func TestRunsEqualSingleAppends(t *testing.T) {
	for _, s := range []Settings{
		{SegmentBytes: 5000, IndexIntervalBytes: 300},
		{SegmentIndexBytes: 96, IndexIntervalBytes: 300},
		{SegmentMs: 500, IndexIntervalBytes: 300},
		{IndexIntervalBytes: 0},
	} {
		rng := seeded(1)
		writes := 0
		singleDisk := newMem(t)
		runDisk := newMem(t)
		single, _ := mustOpen(t, singleDisk, s, Recovery{})
		runs, _ := mustOpen(t, runDisk, s, Recovery{})
		const batches = 3000
		var run []byte
		for i := range batches {
			base := single.End() + rng.Int64N(20)/19*rng.Int64N(9)
			if i == batches/2 {
				base += math.MaxInt32
			}
			b := makeBatch(t, base, 1+rng.IntN(3), clock.UnixMilli()+int64(10*i-rng.IntN(50)), 150)
			mustAppend(t, single, b)
			run = append(run, b...)
			if rng.IntN(700) > 0 && i+1 < batches {
				continue
			}
			for ; len(run) > 0; writes++ {
				_, n, err := runs.AppendRun(run, clock)
				if err != nil {
					t.Fatal(err)
				}
				run = run[n:]
			}
		}
		if writes > batches/5 || !slices.Equal(single.Segments(), runs.Segments()) {
			t.Fatalf("%+v: %d writes, segments\n%v\nwant\n%v",
				s, writes, runs.Segments(), single.Segments())
		}
		if single.Close() != nil || runs.Close() != nil {
			t.Fatal("close failed")
		}
		files, _ := singleDisk.ReadDir("/p")
		for _, f := range files {
			want, _ := vfs.ReadFile(singleDisk, "/p/"+f.Name(), math.MaxInt32)
			got, err := vfs.ReadFile(runDisk, "/p/"+f.Name(), math.MaxInt32)
			if err != nil || !bytes.Equal(got, want) {
				t.Errorf("%+v: %s differs: %v", s, f.Name(), err)
			}
		}
	}
}

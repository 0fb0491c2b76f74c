package protocol

import (
	"bytes"
	"math"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"

	"github.com/klauspost/compress/zstd"

	"oncelog/internal/testenv"
)

// level22 returns a batch of one record in a frame that declares a 128 MiB window. The value
// consists of the given number of full blocks of zeros.
func level22(t *testing.T, blocks int) Batch {
	head := AppendVarint([]byte{0, 0, 0, 1}, int32(blocks*zstdBlockMax))
	head = append(AppendVarint(nil, int32(len(head)+blocks*zstdBlockMax+1)), head...)
	frame := append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, 0x88, byte(len(head) << 3), 0, 0}, head...)
	frame = append(frame, bytes.Repeat([]byte{2, 0, 0x10, 0}, blocks)...)
	return packedBatch(t, CodecZstd, 1, append(frame, 9, 0, 0, 0))
}

// Concurrent readers that yield while they hold a decoder allocate only a few windows.
func TestZstdMemoryIsBounded(t *testing.T) {
	if testenv.Race {
		t.Skip("pools drop at random under the race detector")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	type load struct{ readers, blocks, budgetMiB int }
	for _, c := range []load{
		{16, 1, 16},
		{3 * cap(zstdMediumSlots), 40, 10 * cap(zstdMediumSlots)},
		testenv.Size(load{3, 100, 20}, load{3, 1100, 132}), // 1100 blocks exceed the window
	} {
		b := level22(t, c.blocks)
		used := allocated(func() { walkConcurrently(t, b, c.readers) })
		if used>>20 > uint64(c.budgetMiB) {
			t.Errorf("%+v: allocated %d MiB", c, used>>20)
		}
	}
	runtime.GC()
	if zstdLarge.Value() != nil {
		t.Error("the idle window survived a collection")
	}
}

func walkConcurrently(t *testing.T, b Batch, readers int) {
	var wg sync.WaitGroup
	for range readers {
		wg.Go(func() {
			err := b.WalkProduced(math.MaxInt32, func(RecordInfo) error {
				runtime.Gosched()
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func TestZstdSlotsAreReleasedAfterErrors(t *testing.T) {
	for _, blocks := range []int{16, 64} {
		b := level22(t, blocks)
		for range cap(zstdMediumSlots) + 1 {
			if err := b.WalkProduced(1, nil); err == nil {
				t.Fatal("a record above the limit is accepted")
			}
		}
		walkConcurrently(t, b, 2)
	}
}

// The reduced window still covers a match from the end of a frame to its start.
func TestZstdMatchesReachTheStartOfTheFrame(t *testing.T) {
	noise := make([]byte, 20_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for _, size := range []int{256 << 10, 300 << 10, 9 << 20} {
		content := make([]byte, size)
		copy(content, noise)
		copy(content[size-len(noise):], noise)
		w, _ := zstd.NewWriter(nil, zstd.WithWindowSize(16<<20), zstd.WithSingleSegment(false),
			zstd.WithEncoderConcurrency(1))
		frame := w.EncodeAll(content, nil)
		if len(frame) > len(noise)*3/2 {
			t.Fatalf("%d: the encoder did not find the match", size)
		}
		frame[zstdWindowOffset] = 0x88
		got, err := Decompress(frame, CodecZstd, size)
		if err != nil || !bytes.Equal(got, content) {
			t.Errorf("%d: %d bytes, %v", size, len(got), err)
		}
	}
}

package protocol

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

// events returns n records of JSON, which compress to about a quarter.
func events(n int) []Record {
	r := rand.New(rand.NewPCG(7, 8))
	records := make([]Record, n)
	for i := range records {
		records[i].Value = fmt.Appendf(nil,
			`{"user":%d,"page":"/items/%d","agent":"client/%d","status":200,"millis":%d}`,
			r.IntN(1e6), r.IntN(500), r.IntN(5), r.IntN(900))
	}
	return records
}

func TestLZ4DefaultLevelIsTheFastCompressor(t *testing.T) {
	content := newBatch(t, CodecNone, events(200)...)
	fast, _ := Compress(nil, content, CodecLZ4, 1)
	for level := range 18 {
		got, err := Compress(nil, content, CodecLZ4, level)
		if err != nil || len(got) > len(fast) ||
			bytes.Equal(got, fast) != (level <= 1 || level == 9) {
			t.Errorf("level %d: %d bytes, fast has %d: %v", level, len(got), len(fast), err)
		}
	}
}

func TestEveryZstdLevelOfKafkaCompresses(t *testing.T) {
	content := newBatch(t, CodecNone, events(20)...)
	for level := -5; level <= 22; level++ {
		got, err := Compress(nil, content, CodecZstd, level)
		if err != nil || len(got) >= len(content) {
			t.Errorf("level %d: %d bytes of %d: %v", level, len(got), len(content), err)
		}
	}
}

func BenchmarkEvents(b *testing.B) {
	for _, n := range []int{5, 200, 5000} {
		for _, codec := range allCodecs[1:] {
			batch, _ := AppendBatch(nil, BatchSpec{Codec: codec, Level: 1}, events(n))
			b.Run(fmt.Sprintf("walk/%s/%d", codec, n), func(b *testing.B) {
				for b.Loop() {
					if err := batch.WalkProduced(1<<20, nil); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

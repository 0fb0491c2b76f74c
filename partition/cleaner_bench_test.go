package partition

import (
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// BenchmarkCleaning compacts 64 MiB of 200-byte records with varying shares of live keys.
func BenchmarkCleaning(b *testing.B) {
	for _, bb := range []struct {
		codec protocol.Codec
		live  int // percent
	}{{protocol.CodecNone, 1}, {protocol.CodecNone, 50}, {protocol.CodecNone, 100}} {
		b.Run(fmt.Sprintf("%s/live=%d%%", bb.codec, bb.live), func(b *testing.B) {
			const (
				records  = 300_000
				perBatch = 50
			)
			b.ReportAllocs()
			bytes := int64(0)
			for b.Loop() {
				b.StopTimer()
				n, err := tryOpen(b, vfs.OS, b.TempDir(),
					topicConfig(b, "cleanup.policy", "compact", "segment.bytes", "16777216",
						"min.cleanable.dirty.ratio", "0"))
				if err != nil {
					b.Fatal(err)
				}
				n.SetBrokerConfig(brokerConfig(b, "log.cleaner.threads=0"))
				p := n.lead()
				keys := records * bb.live / 100
				rng := rand.New(rand.NewPCG(1, 1))
				for i := 0; i < records; i += perBatch {
					s := spec{codec: bb.codec, value: randomValue(rng)}
					for k := range perBatch {
						s.keys = append(s.keys, fmt.Sprint("key ", (i+k)%keys))
					}
					if _, err := p.Append(s.request(b)); err != nil {
						b.Fatal(err)
					}
				}
				d, _, err := p.findDirty(start)
				if err != nil {
					b.Fatal(err)
				}
				bytes = d.bytes
				b.StartTimer()
				_, err = n.env.cleaner.compact(context.Background(), p, d, start.Add(time.Second))
				if err != nil {
					b.Fatal(err)
				}
				b.StopTimer()
				n.Abandon()
				b.StartTimer()
			}
			b.SetBytes(bytes)
			b.ReportMetric(b.Elapsed().Seconds()/float64(b.N)*(1<<30)/float64(bytes), "s/GiB")
		})
	}
}

// randomValue returns 180 random hex digits.
func randomValue(rng *rand.Rand) string {
	var b [90]byte
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return hex.EncodeToString(b[:])
}

package offsetmap

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"unsafe"

	"oncelog/protocol"
)

func keyID(r *rand.Rand) (id protocol.KeyID) {
	binary.BigEndian.PutUint64(id[:], r.Uint64())
	binary.BigEndian.PutUint64(id[8:], r.Uint64())
	return id
}

// TestOffsetMap compares a Map with a Go map.
func TestOffsetMap(t *testing.T) {
	for seed := range uint64(8) {
		r := rand.New(rand.NewPCG(seed, 1))
		m := New(1<<20, []float64{0.1, 0.5, 0.9, 1}[seed%4])
		want := map[protocol.KeyID]int64{}
		var ids []protocol.KeyID
		full := false
		for offset := range int64(100_000) {
			id := keyID(r)
			if len(ids) > 0 && r.IntN(2) == 0 {
				id = ids[r.IntN(len(ids))]
			}
			if seed%2 == 1 { // force collisions
				id[0] = 0xff
				id[1] = 0xff
			}
			_, known := want[id]
			if ok := m.Put(&id, offset); ok {
				want[id] = offset
				if !known {
					ids = append(ids, id)
				}
			} else if known {
				t.Fatal("a known key was rejected")
			} else {
				full = true
			}
			if seed%2 == 1 && offset > 3000 {
				break
			}
		}
		for id, offset := range want {
			if got := m.Get(&id); got != offset {
				t.Fatalf("%x: %d, want %d", id, got, offset)
			}
		}
		if id := keyID(r); m.Get(&id) != -1 {
			t.Error("an unknown key has an offset")
		}
		bytes := len(m.chunks)*chunkKeys*int(unsafe.Sizeof(keyOffset{})) + len(m.slots)*slotBytes
		if m.Count != len(want) || full != (m.Count == m.Limit) ||
			bytes > 1<<20+chunkKeys*keyBytes {
			t.Errorf("seed %d: %d keys of %d, %d bytes, full %v",
				seed, m.Count, m.Limit, bytes, full)
		}
	}
	if m := New(128<<20, 0.9); m.Limit < 4_000_000 || m.chunks != nil || m.slots != nil {
		t.Errorf("%d keys", m.Limit)
	}
}

func BenchmarkOffsetMap(b *testing.B) {
	r := rand.New(rand.NewPCG(1, 1))
	ids := make([]protocol.KeyID, 1<<20)
	for i := range ids {
		ids[i] = keyID(r)
	}
	b.ReportAllocs()
	for b.Loop() {
		m := New(128<<20, 0.9)
		for i := range ids {
			m.Put(&ids[i], int64(i))
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(len(ids)), "ns/key")
}

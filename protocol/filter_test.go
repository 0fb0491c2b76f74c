package protocol

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/testenv"
)

// The expected sizes and CRCs come from Apache Kafka 4.4's log cleaner.
func TestFilterMatchesKafka(t *testing.T) {
	const horizon = 1796152984439
	data := BatchSpec{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1}
	with := func(s BatchSpec, base, ts int64) BatchSpec {
		s.BaseOffset = base
		s.BaseTimestamp = ts
		return s
	}
	filler := strings.Repeat("z", 60)
	gone := []Record{
		{Key: []byte("gone")}, {TimestampDelta: 1, Key: []byte("c"), Value: []byte("2")},
	}
	never := []Record{
		{Key: []byte("d"), Value: []byte("2")}, {TimestampDelta: 1, Key: []byte("never")},
	}
	for _, tt := range []struct {
		name    string
		spec    BatchSpec
		records []Record
		keep    []int
		horizon int64
		size    int
		crc     uint32
	}{
		{
			name: "a tombstone gets a horizon",
			spec: with(data, 8, 1796066520144), records: gone,
			keep: []int{0, 1}, horizon: horizon, size: 87, crc: 2534635592,
		}, {
			name: "the second of two records",
			spec: with(data, 41, 1796066520172),
			records: []Record{
				{Key: []byte("filler"), Value: []byte("7")},
				{TimestampDelta: 1, Key: []byte("k3"), Value: []byte("value 7 " + filler)},
			},
			keep: []int{1}, size: 140, crc: 3693281970,
		}, {
			name:    "in a transaction",
			spec:    with(BatchSpec{ProducerEpoch: 1, Transactional: true}, 17, 1796066520151),
			records: never,
			keep:    []int{0, 1}, horizon: horizon, size: 88, crc: 751889151,
		}, {
			name:    "the last batch of its producer",
			spec:    with(BatchSpec{ProducerID: 2, BaseSequence: 1}, 23, 1796066520154),
			records: []Record{{Key: []byte("idem"), Value: []byte("overwritten")}},
			size:    61, crc: 3181127358,
		}, {
			name: "a marker gets a horizon",
			spec: BatchSpec{
				BaseOffset: 15, BaseTimestamp: 1796066582794, Transactional: true, Control: true,
				ProducerID: 1, ProducerEpoch: 3, BaseSequence: -1,
			},
			records: []Record{{Key: []byte{0, 0, 0, 0}, Value: make([]byte, 6)}},
			keep:    []int{0}, horizon: 1796066589924, size: 79, crc: 2991660495,
		},
	} {
		b, err := AppendBatch(nil, tt.spec, tt.records)
		if err != nil {
			t.Fatal(err)
		}
		got, err := b.Filter(nil, FilterOptions{
			Keep: func(i int) bool { return slices.Contains(tt.keep, i) }, Horizon: tt.horizon,
		})
		if err != nil {
			t.Fatal(err)
		}
		if h := got.Header(); len(got) != tt.size || h.CRC != tt.crc {
			t.Errorf("%s: %d bytes, %+v", tt.name, len(got), h)
		}
	}
}

func TestFilterKeepsHorizonAfterRemovingTombstone(t *testing.T) {
	const later = 1796066586367
	b, err := AppendBatch(nil, BatchSpec{
		BaseOffset: 8, BaseTimestamp: 1796066522653,
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}, []Record{{Key: []byte("gone")}, {TimestampDelta: 1, Key: []byte("c"), Value: []byte("2")}})
	if err != nil {
		t.Fatal(err)
	}
	b, err = b.Filter(nil, FilterOptions{Keep: func(int) bool { return true }, Horizon: later})
	if err != nil {
		t.Fatal(err)
	}
	b, err = b.Filter(nil, FilterOptions{Keep: func(i int) bool { return i == 1 }})
	if err != nil {
		t.Fatal(err)
	}
	if h := b.Header(); h.CRC != 363741625 || h.Size != 72 || h.BaseTimestamp != later {
		t.Errorf("%+v", h)
	}
}

// Filter agrees with decoding a random batch and selecting its records.
func TestFilter(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for i := range testenv.Size(50, 500) {
		spec := BatchSpec{
			BaseOffset:    r.Int64N(1 << 40),
			LeaderEpoch:   r.Int32N(9),
			Codec:         Codec(r.IntN(5)),
			BaseTimestamp: 1_700_000_000_000 + r.Int64N(1e9),
			ProducerID:    r.Int64N(9) - 1,
			ProducerEpoch: int16(r.IntN(5)),
			BaseSequence:  r.Int32N(100),
			Transactional: r.IntN(2) == 0,
			LogAppendTime: r.IntN(4) == 0,
		}
		records := make([]Record, 1+r.IntN(20))
		for k := range records {
			records[k] = Record{
				TimestampDelta: r.Int64N(1000) - 500, Key: fmt.Appendf(nil, "key %d", r.IntN(10)),
				Value: bytes.Repeat([]byte("v"), r.IntN(300)),
			}
			switch r.IntN(8) {
			case 0:
				records[k].Value = nil
			case 1:
				records[k].Key = nil
			case 2:
				records[k].Headers = []Header{{"h", nil}, {"h", []byte("x")}}
			case 3:
				records[k].Value = bytes.Repeat([]byte("long"), windowSize/2)
			}
		}
		b, err := AppendBatch([]byte("before"), spec, records)
		if err != nil {
			t.Fatal(err)
		}
		o := FilterOptions{Horizon: []int64{0, 1_800_000_000_000}[r.IntN(2)]}
		keep := r.Uint32()
		o.Keep = func(i int) bool { return keep>>i&1 == 1 }
		got, err := b.Filter([]byte("more"), o)
		if err != nil {
			t.Fatal(err)
		}
		checkFiltered(t, i, b, got, o)
		again, err := got.Filter(nil, FilterOptions{Keep: func(int) bool { return true }})
		if err != nil || got.Header().NumRecords > 0 && !bytes.Equal(again, got) {
			t.Fatalf("%d: filtering again changed the batch: %v", i, err)
		}
	}
}

func checkFiltered(t *testing.T, i int, b, got Batch, o FilterOptions) {
	t.Helper()
	if err := got.CheckCRC(); err != nil {
		t.Fatal(i, err)
	}
	want := b.Header()
	h := got.Header()
	all := decode(t, b)
	rest := decode(t, got)
	var kept []string
	want.MaxTimestamp = -1
	for k, r := range all {
		if o.Keep(k) {
			kept = append(kept, r.text)
			want.MaxTimestamp = max(want.MaxTimestamp, r.timestamp)
		}
	}
	var found []string
	for _, r := range rest {
		found = append(found, r.text)
	}
	if !slices.Equal(found, kept) {
		t.Fatalf("%d: %v, want %v", i, found, kept)
	}
	want.NumRecords = int32(len(kept))
	want.Size = h.Size
	want.CRC = h.CRC
	want.BaseTimestamp = h.BaseTimestamp
	switch {
	case len(kept) == 0:
		want.Attributes &^= attrCodecMask
		want.BaseTimestamp = -1
		want.MaxTimestamp = b.Header().MaxTimestamp
		if len(got) != BatchHeaderLen {
			t.Fatal(i, "the empty batch has size", len(got))
		}
	case o.Horizon != 0:
		want.Attributes |= attrHorizon
		want.BaseTimestamp = o.Horizon
	}
	if h != want {
		t.Fatalf("%d: header %+v, want %+v", i, h, want)
	}
}

type decoded struct {
	text      string
	timestamp int64
}

func decode(t *testing.T, b Batch) (list []decoded) {
	t.Helper()
	h := b.Header()
	r := b.Records(math.MaxInt32)
	defer r.Close()
	for r.Next() {
		rec := r.Record()
		ts := h.Timestamp(rec.TimestampDelta)
		text := fmt.Sprintf("%d %d %q %v %x %v", h.BaseOffset+int64(rec.OffsetDelta), ts,
			rec.Key, rec.Key == nil, sha256.Sum256(rec.Value), rec.Headers)
		list = append(list, decoded{text, ts})
	}
	if r.Err() != nil {
		t.Fatal(r.Err())
	}
	return list
}

// A key's digest does not depend on the codec or on how the key is buffered.
func TestWalkKeys(t *testing.T) {
	keys := [][]byte{
		[]byte("a"), nil, {}, bytes.Repeat([]byte("k"), windowSize),
		bytes.Repeat([]byte("k"), windowSize+1), bytes.Repeat([]byte("k"), 10*windowSize),
	}
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		var records []Record
		for i, k := range keys {
			records = append(records, Record{Key: k, Value: []byte("v")})
			if i%2 == 0 {
				records[i].Value = nil
			}
		}
		b, err := AppendBatch(nil, BatchSpec{
			Codec: codec, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
		}, records)
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		err = b.WalkKeys(func(r RecordInfo, id *KeyID) error {
			sum := sha256.Sum256(keys[r.Index])
			if r.NullKey != (keys[r.Index] == nil) || r.NullValue != (r.Index%2 == 0) ||
				!r.NullKey && *id != KeyID(sum[:16]) {
				t.Errorf("%s, record %d: %+v %x", codec, r.Index, r, *id)
			}
			n++
			return nil
		})
		if err != nil || n != len(keys) {
			t.Fatal(n, err)
		}
	}
}

// Filter either rejects its input or returns a valid batch.
func FuzzFilter(f *testing.F) {
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		b, err := AppendBatch(nil, BatchSpec{Codec: codec, ProducerID: -1}, []Record{
			{Key: []byte("k"), Value: []byte("v")}, {Key: []byte("l")},
		})
		if err != nil {
			f.Fatal(err)
		}
		f.Add([]byte(b), uint8(1), int64(0))
		f.Add([]byte(b), uint8(3), int64(5))
	}
	f.Fuzz(func(t *testing.T, data []byte, keep uint8, horizon int64) {
		b, _, err := SplitBatch(data)
		if err != nil {
			return
		}
		got, err := b.Filter(nil, FilterOptions{
			Keep: func(i int) bool { return keep>>(i%8)&1 == 1 }, Horizon: horizon,
		})
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrInvalid) &&
				!errors.Is(err, ErrTooLarge) {
				t.Fatal(err)
			}
			return
		}
		if err := got.CheckCRC(); err != nil {
			t.Fatal(err)
		}
		err = got.WalkKeys(func(RecordInfo, *KeyID) error { return nil })
		if err != nil && b.WalkKeys(func(RecordInfo, *KeyID) error { return nil }) == nil {
			t.Fatal(err)
		}
	})
}

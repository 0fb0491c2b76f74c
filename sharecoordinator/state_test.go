package sharecoordinator

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
)

// The model holds the highest count and state of each offset.
func TestMergeEqualsTheModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var model [48]int // 0, or 1 + 8*count + state
		var list []StateBatch
		start := int64(-1)
		for range 8 {
			start += rng.Int64N(3)
			changes := make([]StateBatch, rng.IntN(4))
			for i := range changes {
				b := StateBatch{First: rng.Int64N(40), State: int8(rng.IntN(3))}
				b.Last = b.First + rng.Int64N(9) - 1
				b.Count = int16(rng.IntN(3))
				for o := b.First; o <= b.Last; o++ {
					model[o] = max(model[o], 1+8*int(b.Count)+int(b.State))
				}
				changes[i] = b
			}
			var want []StateBatch
			for o := max(start, 0); o < int64(len(model)); o++ {
				switch v := model[o] - 1; {
				case v < 0:
				case len(want) > 0 && model[o-1] == model[o]:
					want[len(want)-1].Last = o
				default:
					want = append(want, StateBatch{o, o, int8(v % 8), int16(v / 8)})
				}
			}
			list = Merge(list, changes, start)
			if !slices.Equal(list, want) {
				t.Fatalf("after %v from %d:\n got %v\nwant %v", changes, start, list, want)
			}
		}
	}
}

func TestMergeDoesNotOverflow(t *testing.T) {
	all := StateBatch{math.MinInt64, math.MaxInt64, 2, 1}
	got := Merge(nil, []StateBatch{{5, math.MaxInt64, 0, 1}, all, all}, math.MinInt64)
	if want := []StateBatch{{0, math.MaxInt64 - 1, 2, 1}}; !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

// A full key rejects growth but not progress, and its snapshot fits the default batch size.
func TestBatchesAreBounded(t *testing.T) {
	h := newHarness(t)
	h.command([]string{"initialize"})
	write := func(start int64, batches ...StateBatch) error {
		r := parseRequest(OpWrite, nil)
		r.StartOffset = start
		r.Batches = batches
		out := h.m.Do(h.now, coordinator.NewToken(), r)
		for _, kv := range out.Batch.Records {
			if len(kv.Value) > 1<<20-math.MaxInt16 {
				t.Errorf("a record of %d bytes", len(kv.Value))
			}
			h.m.Replay(h.m.end, coordinator.Record{Key: kv.Key, Value: kv.Value})
		}
		return out.Replies[0].Err
	}
	full := make([]StateBatch, maxBatches)
	for i := range full {
		full[i] = StateBatch{int64(2 * i), int64(2 * i), 2, 1}
	}
	extra := StateBatch{2 * maxBatches, 2 * maxBatches, 2, 1}
	if err := write(0, full...); err != nil {
		t.Fatal(err)
	}
	if err := write(0, extra); !errors.Is(err, kerr.InvalidRequest) {
		t.Errorf("one batch too many: %v", err)
	}
	if err := write(1, extra); err != nil {
		t.Errorf("with a higher start offset: %v", err)
	}
}

// kafkaRecords returns records that Kafka 4.4.0 wrote.
func kafkaRecords(tb testing.TB) (records []coordinator.Record) {
	text, err := os.ReadFile("testdata/kafka_records.txt")
	if err != nil {
		tb.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		var r coordinator.Record
		r.Key, _ = hex.DecodeString(fields[0])
		if fields[1] != "-" {
			r.Value, _ = hex.DecodeString(fields[1])
		}
		records = append(records, r)
	}
	return records
}

func TestRecordsMatchKafka(t *testing.T) {
	m := New(Options{})
	for i, r := range kafkaRecords(t) {
		kind, key, _ := decodeKey(r.Key)
		var v *value
		if r.Value != nil {
			decoded, _ := decodeValue(kind, r.Value)
			v = &decoded
		}
		kv := encode(kind, key, v)
		if !bytes.Equal(kv.Key, r.Key) || !bytes.Equal(kv.Value, r.Value) {
			t.Errorf("record %d is encoded as %x %x", i, kv.Key, kv.Value)
		}
		if err := m.Replay(int64(i), r); err != nil {
			t.Fatal(err)
		}
	}
	got := map[string]State{}
	for k, e := range m.entries {
		got[k.String()] = e.State
	}
	want := map[string]State{
		"share-group:ubNYIbEISpK_zHZXNTH7VQ:0": {2, 2, 0, 1, []StateBatch{{0, 0, 4, 1}}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v", got)
	}
}

// Replay must reject a record or keep the batches in order.
func FuzzReplay(f *testing.F) {
	for _, r := range kafkaRecords(f) {
		f.Add(r.Key, r.Value)
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		m := New(Options{})
		for offset := range int64(2) {
			_ = m.Replay(offset, coordinator.Record{Key: key, Value: value})
		}
		for _, e := range m.entries {
			next := e.StartOffset
			for _, b := range e.Batches {
				if b.First < next || b.Last < b.First {
					t.Fatalf("from %d: %v", e.StartOffset, e.Batches)
				}
				next = b.Last + 1
			}
		}
	})
}

// Each write accepts 500 records, as one acknowledgement of a consumer does.
func BenchmarkWrite(b *testing.B) {
	m := New(Options{UpdatesPerSnapshot: 500, Partitions: func([16]byte) int32 { return 1 }})
	r := parseRequest(OpInitialize, nil)
	now := newHarness(nil).now
	r.Batches = make([]StateBatch, 1)
	for b.Loop() {
		kv := m.Do(now, coordinator.Token{}, r).Batch.Records[0]
		if err := m.Replay(m.end, coordinator.Record{Key: kv.Key, Value: kv.Value}); err != nil {
			b.Fatal(err)
		}
		r.Op = OpWrite
		r.StartOffset += 500
		r.Batches[0] = StateBatch{r.StartOffset, r.StartOffset + 499, 2, 1}
	}
}

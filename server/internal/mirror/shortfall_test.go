package mirror

import (
	"errors"
	"fmt"
	"hash/maphash"
	"iter"
	"strconv"
	"strings"
	"testing"
	"time"

	"oncelog/controlmarkers"
	"oncelog/protocol"
)

// logOf takes entries such as "3:k=v", the tombstone "4:k", "5:k=v@7" in a transaction of
// producer 7, its markers "6:commit@7" and "6:abort@7", and "damage".
func logOf(t *testing.T, entries string) iter.Seq2[protocol.Batch, error] {
	return func(yield func(protocol.Batch, error) bool) {
		for entry := range strings.FieldsSeq(entries) {
			if entry == "damage" {
				yield(nil, errors.New(entry))
				return
			}
			if !yield(batchOfEntry(t, entry), nil) {
				return
			}
		}
	}
}

func batchOfEntry(t *testing.T, entry string) protocol.Batch {
	at, rest, _ := strings.Cut(entry, ":")
	content, producer, transactional := strings.Cut(rest, "@")
	spec := protocol.BatchSpec{ProducerID: -1, Transactional: transactional}
	spec.BaseOffset, _ = strconv.ParseInt(at, 10, 64)
	if transactional {
		spec.ProducerID, _ = strconv.ParseInt(producer, 10, 64)
	}
	name, value, hasValue := strings.Cut(content, "=")
	rec := protocol.Record{Key: []byte(name)}
	if hasValue {
		rec.Value = []byte(value)
	}
	if name == "commit" || name == "abort" {
		spec.Control = true
		rec = protocol.Record{Key: []byte{0, 0, 0, 0}, Value: make([]byte, 6)}
		if name == "commit" {
			rec.Key[3] = 1
		}
	}
	b, err := protocol.AppendBatch(nil, spec, []protocol.Record{rec})
	if err != nil {
		t.Fatal(err)
	}
	if _, ok, _ := controlmarkers.Decode(b); ok != spec.Control {
		t.Fatalf("%s is not encoded as meant", entry)
	}
	return b
}

func TestCensus(t *testing.T) {
	for name, c := range map[string]struct {
		old, copied string
		start       int64
		young       int64 // The entries have the timestamp 0.
		unkeyed     bool
		want        shortfall
	}{
		"compacted":       {old: "0:a=1 1:a=2 2:b=1", copied: "2:b=1 3:a=3"},
		"deleted later":   {old: "0:a=1", copied: "1:a 2:b=1"},
		"deleted earlier": {old: "0:a=1 1:a", copied: "2:b=1"},
		"trimmed":         {old: "0:a=1 1:b=1", copied: "1:b=1 2:c=1", start: 1},
		"aborted":         {old: "0:a=1@7 1:abort@7", copied: "2:b=1"},
		"open":            {old: "0:a=1@7", copied: "1:abort@7 2:b=1"},
		"committed later": {old: "0:a=1", copied: "1:a=2@7 2:commit@7"},
		"late marker": {
			old: "0:a=1@7 1:a=2 2:commit@7", copied: "0:a=1@7 2:commit@7 3:b=1",
			want: shortfall{Records: 1},
		},
		"lost key": {
			old: "0:a=1 1:b=1", copied: "0:a=1 2:c=1",
			want: shortfall{Records: 1},
		},
		"lost value": {
			old: "0:a=1 1:a=2", copied: "0:a=1 2:c=1",
			want: shortfall{Records: 1},
		},
		"lost tombstone": {old: "0:a=1 1:a", copied: "0:a=1 2:c=1", want: shortfall{Records: 1}},
		"lost marker": {
			old: "0:a=1@7 1:commit@7", copied: "0:a=1@7 2:abort@7",
			want: shortfall{Records: 1},
		},
		"aborted later": {
			old: "0:a=1", copied: "1:a=2@7 2:abort@7",
			want: shortfall{Records: 1},
		},
		"not compacted": {
			old: "0:a=1 1:a", copied: "2:a=2", unkeyed: true,
			want: shortfall{Records: 2},
		},
		"compacted too early": {
			old: "0:a=1 1:a=2 2:a", copied: "2:a 3:a=3", young: -1,
			want: shortfall{Records: 2},
		},
		"young and whole": {old: "0:a=1 1:a=2", copied: "0:a=1 1:a=2 2:a=3", young: -1},
		"damaged": {
			old: "0:a=1 damage", copied: "1:b=1",
			want: shortfall{Records: 1, Estimated: true},
		},
	} {
		count := census{start: c.start, keyed: !c.unkeyed, limit: 10, seed: maphash.MakeSeed()}
		count.young = c.young
		if got := count.count(t.Context(), logOf(t, c.old), logOf(t, c.copied)); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestCensusOfTooManyKeysIsEstimated(t *testing.T) {
	var old, copied strings.Builder
	for i := range 40000 {
		fmt.Fprintf(&old, "%d:k%[1]d=v ", i)
		if i%2 == 0 {
			fmt.Fprintf(&copied, "%d:k%[1]d=v ", i)
		}
	}
	count := census{keyed: true, limit: 8000, seed: maphash.MakeSeed()}
	got := count.count(t.Context(), logOf(t, old.String()), logOf(t, copied.String()))
	// The bounds are ten standard deviations away.
	if !got.Estimated || got.Records < 16000 || got.Records > 24000 || count.mask != 7 {
		t.Errorf("got %+v with the mask %d", got, count.mask)
	}
}

func TestSmallerShortfallHidesNoLargerOne(t *testing.T) {
	now := time.Date(2026, 3, 2, 9, 0, 0, 0, time.UTC)
	k := key{"id", 0}
	add := func(l shortfalls, records int64, after time.Duration) shortfalls {
		at := now.Add(after)
		return l.with(k, shortfall{Records: records, Time: at}, at.Add(-time.Hour))
	}
	l := add(add(nil, 70, 0), 1, time.Minute)
	copies := []copyState{{topic: "t", key: k}}
	if got := fmt.Sprint(l.describe(copies, time.Hour, now)); !strings.Contains(got, "70 records") {
		t.Errorf("got %s", got)
	}
	if got := l.describe(copies, time.Hour, now.Add(2*time.Hour)); got != nil {
		t.Errorf("after the grace period: %v", got)
	}
	if got := add(l, 2, 2*time.Hour)[k.Topic][k.Index].Records; got != 2 {
		t.Errorf("an expired shortfall hides a new one: %d", got)
	}
}

package lane

import (
	"bytes"
	"slices"
	"testing"
)

// bundleOf returns the bundle of records, at offset 0.
func bundleOf(records []Record) (bundle Record) {
	b := bundler{writer: "s/0", sequence: new(int64(7))}
	var out Outbox
	for _, r := range records {
		b.add(&Message{Meta: Meta{Headers: r.Headers}, Key: r.Key, Value: r.Value}, r.TimeMillis)
	}
	b.flush(&out)
	for m := range out.All {
		bundle = Record{Key: m.Key, Value: m.Value}
	}
	return bundle
}

func sameRecord(a, b Record) bool {
	same := func(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }
	return same(a.Key, b.Key) && same(a.Value, b.Value) && a.Headers == b.Headers &&
		a.TimeMillis == b.TimeMillis && a.Index == b.Index
}

var bundledRecords = []Record{
	{Key: []byte("a"), Value: []byte("1"), TimeMillis: 70},
	{Key: []byte{}, TimeMillis: -1, Headers: Headers("").Add("h", nil), Index: 1},
	{Value: []byte{}, Index: 2},
}

const bundledBytes = "\x03\x07\x04s/0" + "\x8c\x01\x02a\x021\x01" +
	"\x8d\x01\x01\x00\x04\x02h\x00" + "\x02\x00\x01\x01"

func TestBundleKeepsItsFormat(t *testing.T) {
	bundle := bundleOf(bundledRecords)
	got, err := Unbundle([]Record{bundle})
	if string(bundle.Value) != bundledBytes || !slices.EqualFunc(got, bundledRecords, sameRecord) {
		t.Errorf("the bundle %q has %v: %v", bundle.Value, got, err)
	}
}

func TestTruncatedBundleIsRefused(t *testing.T) {
	for n := range len(bundledBytes) {
		bundle := Record{Key: []byte(bundleKey), Value: []byte(bundledBytes[:n])}
		if got, err := Unbundle([]Record{bundle}); err == nil {
			t.Errorf("its first %d bytes have %v", n, got)
		}
	}
}

func FuzzUnbundle(f *testing.F) {
	f.Add([]byte(bundledBytes))
	f.Fuzz(func(t *testing.T, value []byte) {
		records, _ := Unbundle([]Record{{Key: []byte(bundleKey), Value: value}})
		if len(records) == 0 {
			return
		}
		again, err := Unbundle([]Record{bundleOf(records)})
		if !slices.EqualFunc(again, records, sameRecord) {
			t.Errorf("%v became %v: %v", records, again, err)
		}
	})
}

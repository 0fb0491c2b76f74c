package cluster

import (
	"encoding/hex"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// Entries of version 1 decode to the same changes as when they were written.
func TestGoldenLegacyEntry(t *testing.T) {
	term, records, err := decodeEntry(goldenBytes(t, "entry-v1-access.hex"))
	if err != nil || term != 5 || !reflect.DeepEqual(records, accessRecords()) {
		t.Errorf("term %d, %#v, %v", term, records, err)
	}
	_, records, err = decodeEntry(goldenBytes(t, "entry-v1.hex"))
	noError(t, err)
	// These types are the same in both versions.
	sample := sampleRecords()
	want := slices.Concat(sample[:2], sample[4:7], sample[16:21])
	got := slices.Concat(records[:2], records[5:7], records[4:5], records[7:12])
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%#v", got)
	}
}

// load runs "entry" and "snapshot", whose input is in hexadecimal.
func (s *script) load(td *datadriven.TestData) {
	data, err := hex.DecodeString(strings.ReplaceAll(td.Input, "\n", ""))
	noError(s.t, err)
	if td.Cmd == "snapshot" {
		s.im, err = decodeSnapshot(data)
		noError(s.t, err)
		return
	}
	_, records, err := decodeEntry(data)
	noError(s.t, err)
	s.im = mustReplay(s.t, s.im, records...)
	s.checkSnapshot()
}

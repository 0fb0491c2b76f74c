package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestTheLevelIsWrittenOnceAllNodesSupportIt(t *testing.T) {
	d := &decider{im: emptyImage(), clustered: true, outdated: []int32{2, 3}}
	if _, err := d.requireLevel(); !errors.Is(err, kerr.UnsupportedVersion) ||
		!strings.Contains(err.Error(), "Upgrade node 2 and node 3.") {
		t.Fatalf("with outdated nodes: %v", err)
	}
	d.outdated = nil
	records, err := d.requireLevel()
	if err != nil || len(records) != 1 {
		t.Fatalf("got %v, %v; want one record", records, err)
	}
	d.im, err = decodeSnapshot(encodeSnapshot(mustReplay(t, d.im, records...)))
	if err != nil {
		t.Fatal(err)
	}
	if records, err := d.requireLevel(); err != nil || records != nil {
		t.Errorf("after a snapshot: got %v, %v; want no record", records, err)
	}
	if _, _, err := decodeEntry(encodeEntry(1, []record{levelRecord{6}})); err == nil {
		t.Error("the level of a later release was accepted")
	}
}

package cluster

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster/quorum"
)

// samplePolicy has two nodes, of which only the first has had the authority's key.
func samplePolicy() *Security {
	s := &Security{Version: 3, Authorities: []Secret{{
		Certificate: []byte("pem"), Copies: map[string][]byte{"a": {1}}, Holders: []int32{1},
	}}}
	s.Pin(1, NodeKey{Public: []byte{1}})
	s.Pin(2, NodeKey{Public: []byte{2}})
	return s
}

func TestPolicySurvivesASnapshot(t *testing.T) {
	im, err := decodeSnapshot(encodeSnapshot(mustReplay(t, emptyImage(), samplePolicy())))
	noError(t, err)
	if !reflect.DeepEqual(im.Security(), samplePolicy()) {
		t.Errorf("got %+v", im.Security())
	}
}

func TestChangesOfThePolicy(t *testing.T) {
	d := &decider{im: mustReplay(t, emptyImage(), samplePolicy())}
	d.members = func() []quorum.Node { return nil }
	invalid := kerr.InvalidRequest
	for name, c := range map[string]struct {
		change func(*SecurityChange)
		want   error
	}{
		"a rotation":    {func(c *SecurityChange) { c.Next.Generation++ }, nil},
		"an old base":   {func(c *SecurityChange) { c.Base-- }, kerr.InvalidUpdateVersion},
		"a second seed": {func(c *SecurityChange) { c.Base = 0 }, kerr.InvalidUpdateVersion},
		"opening":       {func(c *SecurityChange) { c.Next.Open = true }, invalid},
		"sharing":       {func(c *SecurityChange) { c.Next.Shared = true }, invalid},
		"no issuer":     {func(c *SecurityChange) { c.Next.Issuer = 1 }, invalid},
		"a stranger":    {func(c *SecurityChange) { c.Next.Pin(9, NodeKey{}) }, invalid},
		"no key":        {func(c *SecurityChange) { c.Next.Nodes[0].Keys = nil }, invalid},
	} {
		change := SecurityChange{Base: 3, Next: *samplePolicy()}
		c.change(&change)
		records, err := d.changeSecurity(change)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
		if err == nil && mustReplay(t, d.im, records...).Security().Version != 4 {
			t.Errorf("%s: the version has not grown by one", name)
		}
	}
}

func TestOnlyAHolderThatLeavesExposesTheAuthority(t *testing.T) {
	old := samplePolicy()
	for id, exposed := range map[int32]bool{1: true, 2: false} {
		next := mustReplay(t, emptyImage(), old.withdraw(id)...).Security()
		authority := next.Authorities[0]
		if next.Node(id) != nil || next.Node(3-id) == nil || next.Version != 4 ||
			authority.Exposed != exposed || slices.Contains(authority.Holders, id) {
			t.Errorf("without node %d: %+v", id, next)
		}
	}
	if records := old.withdraw(9); records != nil {
		t.Errorf("a node without a key changes the policy: %+v", records)
	}
	if !reflect.DeepEqual(old, samplePolicy()) {
		t.Errorf("the earlier policy has changed: %+v", old)
	}
}

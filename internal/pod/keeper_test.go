package pod

import (
	"slices"
	"testing"
	"time"
)

func TestClusterThatWentBackGetsOnlyTheLaterParts(t *testing.T) {
	d := Declaration{Runs: []Run{{ID: "first"}}, Env: []string{"A=1", "B=1"}, Digest: "1"}
	var r keptRecord
	apply := func() (serial int64) {
		r = r.with(d.Unchanged(r.Applied), time.Time{}) // The clock need not rise.
		runs := map[string][]Setting{}
		for _, run := range d.Runs {
			runs[run.ID] = nil
		}
		r = r.with(d.Record(r.Applied, "release", runs), time.Time{})
		return r.Serial
	}
	first := apply()
	d.Runs = append(d.Runs, Run{ID: "second"})
	d.Env[1] = "B=2"
	second := apply()
	for serial, want := range map[int64][]string{
		0:      nil,
		first:  {"password A", "run first"},
		second: {"password A", "password B", "release", "run first", "run second"},
	} {
		if got := slices.Sorted(slices.Values(r.upTo(serial).parts())); !slices.Equal(got, want) {
			t.Errorf("a cluster with the serial %d has %q, want %q", serial, got, want)
		}
	}
}

func TestSerialOfAnotherRecordCountsAsLost(t *testing.T) {
	d := Declaration{Runs: []Run{{ID: "run"}}, Digest: "1"}
	applied := d.Record(Applied{}, "release", map[string][]Setting{"run": nil})
	r := keptRecord{}.with(applied, time.UnixMilli(100))
	r.give(r.Serial)
	r = r.with(applied, time.UnixMilli(300)) // The pod has started again.
	if a := r.forCluster("", 100, true); a.Lost || a.Digest == "" {
		t.Errorf("its own cluster has %+v", a)
	}
	if a := r.forCluster("", 200, true); !a.Lost || a.parts() != nil {
		t.Errorf("another cluster has %+v", a)
	}
}

func TestClusterThatWentBackGetsNoLaterUser(t *testing.T) {
	d := withPasswords("A=a", "B=b")
	r := keptRecord{Serial: 1, Given: []int64{1}}
	r = r.with(d.Record(Applied{}, "release", nil), time.Time{})
	for _, c := range []struct {
		id       string
		serial   int64
		restores bool
		want     string
	}{
		{"own", 1, false, "alice"}, {"own", 0, false, "alice"}, {"restored", 0, true, "alice"},
		{"new", 0, false, "alice bob"},
	} {
		r.Cluster = "own"
		last := d.Unchanged(r.forCluster(c.id, c.serial, c.restores))
		if got := passwordsSet(d, last, "alice"); got != c.want {
			t.Errorf("%+v: it sets the passwords of %q", c, got)
		}
	}
}

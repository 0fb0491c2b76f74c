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
		r = r.with(d.Record("release", runs), time.Time{})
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

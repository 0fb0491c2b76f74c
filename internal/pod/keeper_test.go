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
		{"own", 1, false, "alice"}, {"new", 0, false, "alice bob"},
	} {
		r := r
		r.Cluster = "own"
		last := d.Unchanged(r.forCluster(c.id, c.serial, c.restores))
		if got := passwordsSet(d, last, "alice"); got != c.want {
			t.Errorf("%+v: it sets the passwords of %q", c, got)
		}
	}
}

// declared returns the record after d has been applied to the cluster "own", with its serial.
func declared(r keptRecord, d Declaration, last Applied) keptRecord {
	r = r.with(d.Unchanged(last), time.Time{})
	r = r.with(d.Record(r.Applied, "release", map[string][]Setting{"run": nil}), time.Time{})
	r.give(r.Serial)
	r.Cluster = "own"
	return r
}

func TestMissingSerialCountsAsLost(t *testing.T) {
	d := withPasswords("A=a", "B=b")
	for id, restores := range map[string]bool{"own": false, "restored": true} {
		r := declared(keptRecord{}, d, Applied{})
		if a := r.forCluster(id, 0, restores); !a.Lost || a.Resumed == restores {
			t.Errorf("the cluster %s has %+v", id, a)
		}
	}
	r := declared(keptRecord{}, d, Applied{})
	for range 2 { // The pod starts again before its first run has succeeded.
		r = r.with(r.forCluster("new", 0, false), time.Time{})
		if r.Lost || r.Withheld {
			t.Errorf("a new cluster has %+v", r.Applied)
		}
	}
}

func TestSecondRestoreSetsNoAssumedPassword(t *testing.T) {
	const backup = 100
	d := withPasswords("A=a", "B=b")
	var r keptRecord
	first := d.AssumePasswords(r.forCluster("first", backup, true))
	r = declared(r, d, first)
	second := r.forCluster("second", backup, true)
	if got := passwordsSet(d, d.Unchanged(second), "alice", "bob"); got != "" {
		t.Errorf("it sets the passwords of %q", got)
	}
	if got := passwordsSet(d, d.Unchanged(d.Accepting(second)), "alice"); got != "alice bob" {
		t.Errorf("with consent, it sets the passwords of %q", got)
	}
}

func TestNoGrantIsAddedTwice(t *testing.T) {
	const rule = `[{"allow":"describe","resources":"a"}]`
	d := Declaration{Runs: []Run{{ID: "run", File: []byte(`{"rights":{"alice":` + rule + `}}`)}}}
	changed := Declaration{Runs: []Run{{ID: "changed",
		File: []byte(`{"rights":{"alice":` + rule + `,"bob":` + rule + `}}`)}}}
	r := declared(keptRecord{Serial: 1, Given: []int64{1}}, d, Applied{})
	back := r.forCluster("own", 1, false)
	if !back.Withheld || r.forCluster("own", r.Serial, false).Withheld {
		t.Error("Withheld does not tell whether the cluster has gone back")
	}
	for name, c := range map[string]struct {
		d    Declaration
		last Applied
		want int
	}{
		"with other values":  {changed, r.Applied, 1},
		"gone back":          {d, back, 0},
		"after a failure":    {d, d.Unchanged(back), 0},
		"without a record":   {changed, Applied{Lost: true}, 0},
		"with consent":       {d, d.Accepting(back), 1},
		"a new installation": {d, r.forCluster("new", 0, false), 1},
	} {
		m := newModel(t)
		m.record = c.last
		m.release(c.d, -1)
		if len(m.acls) != c.want {
			t.Errorf("%s: it adds %v, want %d grants", name, m.acls, c.want)
		}
	}
}

func TestRestoreWithoutAnyRecordCountsAsLostUntilUsersAreDeclared(t *testing.T) {
	var r keptRecord
	a := r.forCluster("restored", 0, true)
	for _, run := range []Run{
		{ID: metricsRun, File: []byte(`{"users": {"prometheus": {}}}`)},
		{ID: "topics", File: []byte(`{"topics": {"a": {}}}`)},
		{ID: "rights", File: []byte(`{"rights": {"alice": []}}`)},
	} {
		if !a.Lost {
			t.Errorf("the record is not lost before the run %s", run.ID)
		}
		d := Declaration{Runs: []Run{run}}
		a = d.Record(d.Unchanged(a), "release", nil)
	}
	if a.Lost {
		t.Error("the record stays lost")
	}
}

func TestLostRecordAssumesOnlyTheFirstPasswordOfAUser(t *testing.T) {
	d := Declaration{Env: []string{metricsVariable + "=old"}, Runs: []Run{{ID: metricsRun,
		File: []byte(`{"users": {"prometheus": {"passwordEnv": "PASSWORD_METRICS"}}}`)}}}
	last := d.Unchanged(d.AssumePasswords(Applied{Lost: true}))
	if got := passwordsSet(d, last, MetricsUser); got != "" || last.Resumed {
		t.Errorf("the first release sets the passwords of %q", got)
	}
	last = d.Record(last, "1", map[string][]Setting{metricsRun: nil})
	d.Env[0] = metricsVariable + "=new"
	last = d.Unchanged(d.AssumePasswords(last))
	if got := passwordsSet(d, last, MetricsUser); got != MetricsUser || !last.Resumed {
		t.Errorf("a new password is set for %q, in %+v", got, last)
	}
}

func TestLaterPasswordReplacesOnlyOneThatPodZeroHasReplaced(t *testing.T) {
	d := withPasswords("A=new", "B=b")
	with := func(version string) Access {
		return Access{Users: []string{"alice"}, Versions: map[string]string{"alice": version}}
	}
	last := d.Record(d.Observed(Applied{}, with("old"), with("new")), "release", nil)
	last.Later = [][]byte{last.Passwords["A"]}
	delete(last.Passwords, "A")
	for version, want := range map[string]string{"old": "alice", "by hand": ""} {
		next := d.Unchanged(d.Noticing(last, with(version)))
		if got := passwordsSet(d, next, "alice"); got != want {
			t.Errorf("over the password %q, it sets those of %q", version, got)
		}
		if next.Earlier != nil {
			t.Errorf("over the password %q, the declared one counts as ended", version)
		}
	}
}

func TestPasswordThatAnOperatorHasSetFirstReplacesTheDeclaredOne(t *testing.T) {
	d := withPasswords("A=new", "B=b")
	old := Access{Versions: map[string]string{"alice": "old"}}
	now := Access{Versions: map[string]string{"alice": "new"}}
	last := d.Observed(Applied{Versions: old.Versions}, now, now)
	if !last.Replaced.set()[old.login("alice")] {
		t.Error("the earlier declared password does not count as replaced")
	}
}

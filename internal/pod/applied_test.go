package pod

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestOnlyAChangedPasswordIsSetAgain(t *testing.T) {
	d := Declaration{
		Runs: []Run{{ID: "run", Prune: true, File: json.RawMessage(`{"topics": {"a": {}}, "users": {
			"alice": {"passwordEnv": "A"}, "bob": {"passwordEnv": "B"}, "carol": null}}`)}},
		Env: []string{"A=first=secret", "B=second-secret"},
	}
	users := Access{Users: []string{"alice", "bob"}}
	last := d.Record(Applied{}, "release", map[string][]Setting{"run": nil})
	if stored, _ := json.Marshal(last); strings.Contains(string(stored), "secret") {
		t.Errorf("the record has a password: %s", stored)
	}
	d.Env[0] += "\r\n"
	if runs := d.Pending(d.Unchanged(last), users, true); runs != nil {
		t.Errorf("with only another line end, it applies %s", runs[0].File)
	}
	d.Env[1] = "B=third-secret"
	last = d.Unchanged(last)
	runs := d.Pending(last, users, true)
	const want = `{"users":{"bob":{"passwordEnv":"B"}}}`
	if len(runs) != 1 || string(runs[0].File) != want || runs[0].Prune {
		t.Errorf("got %+v, want %s", runs, want)
	}
	if runs := d.Pending(last, Access{Users: []string{"alice"}}, true); runs != nil {
		t.Errorf("after bob's removal, it applies %s", runs[0].File)
	}
}

func TestConsentAppliesOnlyWhatWasLeftOut(t *testing.T) {
	d := Declaration{Runs: []Run{{ID: "run", Prune: true, File: json.RawMessage(`{
		"topics": {
			"a": {"partitions": 2, "settings": {"retention.ms": "3d", "retention.bytes": 5}},
			"b": {"settings": {"retention.ms": "7d"}}, "c": null},
		"settings": {"log.retention.ms": 1, "log.retention.bytes": 2},
		"users": {"alice": {"passwordEnv": "A"}}, "rights": {"alice": []}}`)}}}
	last := d.Record(Applied{}, "release", map[string][]Setting{
		"run": {{"a", "retention.ms", "-1"}, {"", "log.retention.bytes", "3"}},
	})
	if runs := d.Pending(last, Access{}, false); runs != nil || !last.AwaitsConsent() {
		t.Errorf("without consent, it applies %d runs", len(runs))
	}
	runs := d.Pending(last, Access{}, true)
	const want = `{"topics":{"a":{"partitions":2,"settings":{"retention.ms":"3d"}}},` +
		`"settings":{"log.retention.bytes":2}}`
	if len(runs) != 1 || string(runs[0].File) != want || runs[0].Prune {
		t.Errorf("got %+v, want %s", runs, want)
	}
}

func TestLaterConsentCoversAllChangesOrNone(t *testing.T) {
	run := Run{Prune: true, File: json.RawMessage(`{"settings": {"log.retention.ms": 1},
		"topics": {"a": {"settings": {"retention.ms": 30}}, "b": null}}`)}
	short := Setting{Key: "log.retention.ms"}
	exception := Setting{"a", "retention.ms", "90"}
	changed := Setting{"a", "retention.ms", "100"}
	removal := Setting{"b", "retention.ms", "1"}
	removedDefault := Setting{"", "log.cleanup.policy", "compact"}
	for _, c := range []struct {
		named, now, want []Setting
	}{
		{[]Setting{short, exception}, []Setting{short, exception}, nil},
		{[]Setting{short, exception}, []Setting{short}, nil},
		{[]Setting{short, exception}, []Setting{short, changed}, []Setting{changed}},
		{[]Setting{short}, []Setting{short, exception}, []Setting{exception}},
		{[]Setting{short, removal}, []Setting{short, removal}, []Setting{removal}},
		{[]Setting{removedDefault}, []Setting{removedDefault}, []Setting{removedDefault}},
	} {
		if got := run.Uncovered(c.named, c.now); !slices.Equal(got, c.want) {
			t.Errorf("a consent to %v leaves %v of %v, want %v", c.named, got, c.now, c.want)
		}
	}
}

func TestLeftOutSettingsAreFoundWithoutPasswords(t *testing.T) {
	for file, want := range map[string]string{
		`{"settings": {}, "users": {"admin": {"passwordEnv": "A"}}}`: `{"settings":{}}`,
		`{"users": {"admin": {"passwordEnv": "A"}}}`:                 "",
	} {
		got := Run{File: json.RawMessage(file)}.Only("topics", "settings").File
		if string(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestOnlyAChangedRunIsAppliedAgain(t *testing.T) {
	declared := func(ids ...string) (d Declaration) {
		for _, id := range ids {
			d.Runs = append(d.Runs, Run{ID: id, File: json.RawMessage("{}")})
		}
		return d
	}
	first := declared("users")
	last := first.Record(Applied{}, "1", map[string][]Setting{"users": nil})
	second := declared("metrics", "users")
	runs := second.Pending(second.Unchanged(last), Access{}, true)
	if len(runs) != 1 || runs[0].ID != "metrics" {
		t.Errorf("a new run brings %+v", runs)
	}
	failed := declared("other users").Unchanged(last)
	runs = first.Pending(failed, Access{}, false)
	if len(runs) != 1 || runs[0].ID != "users" {
		t.Errorf("the rollback of a failed release brings %+v", runs)
	}
}

func TestChangedRunRevivesNoPassword(t *testing.T) {
	declared := func(id string, env ...string) Declaration {
		return Declaration{Env: env, Runs: []Run{{ID: id, File: json.RawMessage(`{"topics":{},
			"users": {"alice": {"passwordEnv": "A"}, "bob": {"passwordEnv": "B"},
			"carol": {"passwordEnv": "C"}}}`)}}}
	}
	first := declared("first", "A=a", "B=b", "C=c")
	second := declared("second", "A=a", "B=b", "C=new")
	failed := second.Unchanged(first.Record(Applied{}, "1", map[string][]Setting{"first": nil}))
	// Bob was removed by hand, and Carol's first password may have been replaced in that way.
	for want, d := range map[string]Declaration{
		`{"topics":{},"users":{"alice":null,"carol":{"passwordEnv":"C"}}}`: second,
		`{"topics":{},"users":{"alice":null,"carol":null}}`:                first,
	} {
		runs := d.Pending(d.Unchanged(failed), Access{Users: []string{"alice", "carol"}}, false)
		if got := string(runs[0].File); got != want {
			t.Errorf("the %s release applies %s, want %s", d.Runs[0].ID, got, want)
		}
	}
}

func withPasswords(env ...string) Declaration {
	return Declaration{Env: env, Runs: []Run{{ID: "run", File: json.RawMessage(
		`{"users": {"alice": {"passwordEnv": "A"}, "bob": {"passwordEnv": "B"}}}`)}}}
}

// passwordsSet names the users whose passwords d sets after a record.
func passwordsSet(d Declaration, last Applied, existing ...string) string {
	var names []string
	pending := Declaration{Runs: d.Pending(last, Access{Users: existing}, false)}
	for name := range pending.variables() {
		names = append(names, name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestRollbackSetsOnlyThePasswordsThatARunHasEnded(t *testing.T) {
	first := withPasswords("A=a", "B=b")
	second := withPasswords("A=new", "B=new")
	last := second.Record(second.Unchanged(first.Record(Applied{}, "1", nil)), "2", nil)
	last = first.Unchanged(first.Forget(last, []string{"bob"}))
	if got := passwordsSet(first, last, "alice", "bob"); got != "bob" {
		t.Errorf("it sets the passwords of %q", got)
	}
	if returned := first.Returned(last); len(returned) != 1 || returned["alice"] != "a" {
		t.Errorf("it warns of %v", returned)
	}
}

func TestFormerSuperUserIsPruned(t *testing.T) {
	d := Declaration{
		Runs:       []Run{{ID: "run", Prune: true, File: json.RawMessage("{}")}},
		SuperUsers: []string{"User:bob"},
	}
	last := d.Record(Applied{}, "1", map[string][]Setting{"run": nil})
	d.SuperUsers = []string{"User:bob", "User:carol"}
	if runs := d.Pending(d.Unchanged(last), Access{}, false); runs != nil {
		t.Error("a further super user repeats the run")
	}
	d.SuperUsers = nil
	runs := d.Pending(d.Unchanged(d.Unchanged(last)), Access{}, false) // An attempt has failed.
	if len(runs) != 1 || !slices.Equal(runs[0].Revoked, []string{"bob"}) {
		t.Errorf("without its super user, the pod applies %+v", runs)
	}
}

func TestRollbackOfAFailedReleaseDropsTheLoginForMetrics(t *testing.T) {
	failed := Declaration{Runs: []Run{{ID: metricsRun}, {ID: "invalid"}}}.Unchanged(Applied{})
	if !new(Declaration).DropsMetrics(failed) {
		t.Error("the login stays")
	}
}

func TestOnlyTheLoginForMetricsIsSetWithoutARecord(t *testing.T) {
	d := withPasswords("A=a", "B=b", metricsVariable+"=m")
	d.Runs = append(d.Runs, Run{ID: metricsRun,
		File: json.RawMessage(`{"users": {"prometheus": {"passwordEnv": "PASSWORD_METRICS"}}}`)})
	for owns, want := range map[bool]string{true: MetricsUser, false: ""} {
		d.OwnsMetrics = owns
		last := d.Unchanged(d.AssumePasswords(Applied{Lost: true}))
		if got := passwordsSet(d, last, "alice", MetricsUser); got != want {
			t.Errorf("it sets the passwords of %q, want %q", got, want)
		}
	}
}

func TestFailedAttemptSetsNoPasswordTwice(t *testing.T) {
	d := withPasswords("A=a", "B=b")
	last := d.Unchanged(d.Attempted(d.Unchanged(Applied{}), Access{}, []string{"alice"}))
	if got := passwordsSet(d, last); got != "bob" {
		t.Errorf("the next attempt sets the passwords of %q", got)
	}
}

func TestMissingPasswordHoldsUpNoOther(t *testing.T) {
	whole := withPasswords("A=a", "B=b")
	last := whole.Record(Applied{}, "release", map[string][]Setting{"run": nil})
	d := withPasswords("B=new")
	d.missing = map[string]string{"A": "alice's secret"}
	if _, err := d.WithoutMissing(Applied{}); !errors.Is(err, ErrNoPassword) {
		t.Errorf("for a password that was never set, got %v", err)
	}
	d, err := d.WithoutMissing(last)
	if got := passwordsSet(d, d.Unchanged(last), "alice", "bob"); got != "bob" || err != nil {
		t.Errorf("it sets the passwords of %q, with %v", got, err)
	}
	if got := d.WithPasswordsOf(whole).Logins(); got["alice"] != "a" || got["bob"] != "new" {
		t.Errorf("it remembers %v", got)
	}
	last = d.Record(d.Unchanged(last), "release", last.Runs)
	for password, want := range map[string]string{"A=a": "", "A=new": "alice"} {
		d := withPasswords(password, "B=new")
		if got := passwordsSet(d, d.Unchanged(last), "alice", "bob"); got != want {
			t.Errorf("when the secret returns with %s, it sets the passwords of %q", password, got)
		}
	}
}

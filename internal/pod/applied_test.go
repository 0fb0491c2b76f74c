package pod

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestOnlyAChangedPasswordIsSetAgain(t *testing.T) {
	d := Declaration{
		Runs: []Run{{Prune: true, File: json.RawMessage(`{"topics": {"a": {}}, "users": {
			"alice": {"passwordEnv": "A"}, "bob": {"passwordEnv": "B"}, "carol": null}}`)}},
		Env: []string{"A=first=secret", "B=second-secret"},
	}
	users := []string{"alice", "bob"}
	last := d.Record("release")
	if stored, _ := json.Marshal(last); strings.Contains(string(stored), "secret") {
		t.Errorf("the record has a password: %s", stored)
	}
	if runs := d.NewPasswords(last, users); runs != nil {
		t.Errorf("without a change, it applies %s", runs[0].File)
	}
	d.Env[1] = "B=third-secret"
	runs := d.NewPasswords(last, users)
	const want = `{"users":{"bob":{"passwordEnv":"B"}}}`
	if len(runs) != 1 || string(runs[0].File) != want || runs[0].Prune {
		t.Errorf("got %+v, want %s", runs, want)
	}
	if runs := d.NewPasswords(last, users[:1]); runs != nil {
		t.Errorf("after bob's removal, it applies %s", runs[0].File)
	}
}

package setup

import (
	"context"
	"os"
	"slices"
	"testing"

	"oncelog/cluster"
)

// The policy is as v0.5.0 has written it, and its authority's key is kept elsewhere.
func TestStartAddsASecretThatJoinersGet(t *testing.T) {
	n := secured(t, Policy{})
	must(t, os.Remove(n.path(recallFile)))
	must(t, os.Remove(n.path(caKeyFile)))
	if secrets := n.SharedSecrets(); secrets != nil {
		t.Fatalf("it has %d secrets", len(secrets))
	}
	stopped := Stopped{Provision: func(context.Context, cluster.Access) error { return nil }}
	must(t, n.Prepare(t.Context(), stopped, discard))
	first := n.SharedSecrets()
	must(t, n.Prepare(t.Context(), stopped, discard))
	if len(first) != 1 || !slices.EqualFunc(first, n.SharedSecrets(), slices.Equal) {
		t.Errorf("it has %d secrets, or a start changes them", len(first))
	}
	g, err := n.grant(sharedFiles...)
	must(t, err)
	if string(g.Files[recallFile]) != content(t, n, recallFile) {
		t.Error("a joiner does not get the secret")
	}
}

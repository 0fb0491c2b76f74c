package pod

import "testing"

func TestClusterThatWentBackIsHeldUntilADeclarationSucceeds(t *testing.T) {
	release := Release{Known: true, Replicas: 3, Declared: "second"}
	r := keptRecord{Given: []int64{10, 20}, Awaited: 20}
	for _, snapshot := range []Mark{{}, {10, "first"}, {10, "second"}} {
		r.Given = []int64{10, 20, 30} // A failed attempt is committed too.
		m := r.markAfter(snapshot, release.Declared, false)
		if m.AdmitsClients(r.Awaited) || m.AllowsCleanup(r.Awaited, release) {
			t.Errorf("a failure takes %v to %v", snapshot, m)
		}
		r.Given = nil // as for a new installation
		m = ParseMark(r.markAfter(m, release.Declared, true).String())
		if !m.AdmitsClients(r.Awaited) || !m.AllowsCleanup(r.Awaited, release) {
			t.Errorf("a success takes %v to %v", snapshot, m)
		}
	}
}

func TestFailingDeclarationHoldsOnlyTheCleanupOfASoundCluster(t *testing.T) {
	r := keptRecord{Given: []int64{20, 30}, Awaited: 20}
	m := r.markAfter(Mark{20, "first"}, "second", false)
	if m != (Mark{30, "first"}) || !m.AdmitsClients(30) {
		t.Errorf("the mark is %v", m)
	}
	for release, want := range map[string]bool{"first": true, "second": false, "": true} {
		if got := m.AllowsCleanup(30, Release{Replicas: 1, Declared: release}); got != want {
			t.Errorf("for the release %q, the cleanup is allowed: %t", release, got)
		}
	}
	if m.AllowsCleanup(30, Release{Known: true}) {
		t.Error("the cleanup is allowed without a StatefulSet")
	}
}

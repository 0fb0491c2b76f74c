package pod

import (
	"slices"
	"testing"
	"time"
)

func TestClusterThatWentBackNeedsASuccessForClientsAndConsentForCleanup(t *testing.T) {
	for _, declared := range []string{"second", ""} {
		for _, snapshot := range []Mark{{}, {10, "first"}, {10, "second"}} {
			release := Release{Known: true, Replicas: 3, Declared: declared}
			r := keptRecord{Given: []int64{10, 20, 30}, Awaited: 20} // A failure is committed too.
			m := snapshot
			for i, step := range []struct{ succeeds, consents, clients, cleanup bool }{
				{false, true, false, false}, {true, false, true, false}, {true, false, true, false},
				{false, true, true, false}, {true, true, true, true}, {true, false, true, true},
			} {
				release.AcceptsDeletion = step.consents
				m = ParseMark(r.markAfter(m, release, step.succeeds).String())
				if m.AdmitsClients(r.Awaited) != step.clients ||
					m.AllowsCleanup(r.Awaited, release) != step.cleanup {
					t.Errorf("step %d takes %v to %v", i, snapshot, m)
				}
			}
		}
	}
}

func TestNewClusterNeedsNoConsent(t *testing.T) {
	release := Release{Known: true, Replicas: 3}
	m := keptRecord{Awaited: 20, Founded: true}.markAfter(Mark{}, release, true)
	if !m.AdmitsClients(20) || !m.AllowsCleanup(20, release) {
		t.Errorf("the mark is %v", m)
	}
}

func TestOnlyLaterPasswordsCountAsReplaced(t *testing.T) {
	var r keptRecord
	r = r.with(Applied{Versions: map[string]string{"alice": "1", "bob": "1"}}, time.Time{})
	snapshot := r.Serial
	r = r.with(Applied{Versions: map[string]string{"alice": "1", "bob": "2"}}, time.Time{})
	if got := r.replacedAfter(snapshot); !slices.Equal(got, []string{"bob"}) {
		t.Errorf("got %v", got)
	}
}

func TestFailingDeclarationHoldsOnlyTheCleanupOfASoundCluster(t *testing.T) {
	r := keptRecord{Given: []int64{20, 30}, Awaited: 20}
	m := r.markAfter(Mark{20, "first"}, Release{Declared: "second"}, false)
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

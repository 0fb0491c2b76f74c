package pod

import "testing"

func TestClusterThatWentBackNeedsASuccessAndItsOwnConsent(t *testing.T) {
	for _, declared := range []string{"second", ""} {
		for _, snapshot := range []Mark{{}, {10, "first"}, {10, "second"}} {
			release := Release{Replicas: 3, Declared: declared, AcceptsDeletion: true}
			r := keptRecord{Given: []int64{10, 20}, Awaited: 20}
			m := snapshot
			for i, step := range []struct {
				succeeds bool
				consent  int64
				opens    bool
			}{{false, 20, false}, {true, 10, false}, {true, 20, true}, {true, 0, true}} {
				release.AcceptedReturn = ReturnCode(step.consent)
				m = ParseMark(r.markAfter(m, release, step.succeeds).String())
				if m.AdmitsClients(r.Awaited) != step.opens ||
					m.AllowsCleanup(r.Awaited, release) != step.opens {
					t.Errorf("step %d takes %v to %v", i, snapshot, m)
				}
			}
			r.Awaited = m.Serial
			release.AcceptedReturn = ReturnCode(20)
			if r.markAfter(snapshot, release, true) != snapshot {
				t.Error("the consent covers a second return")
			}
		}
	}
}

func TestOnlyAClusterThatWasNeverSeenNeedsNoConsent(t *testing.T) {
	r := keptRecord{Awaited: 20, Cluster: "old"}
	for _, step := range []struct {
		id    string
		opens bool
	}{{"old", false}, {"new", true}, {"new", true}, {"old", false}} {
		r.meet(step.id, true)
		r.Cluster = step.id
		if m := r.markAfter(Mark{}, Release{}, true); m.AdmitsClients(20) != step.opens {
			t.Errorf("the cluster %s gets %v", step.id, m)
		}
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

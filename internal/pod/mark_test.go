package pod

import (
	"fmt"
	"testing"
)

// A markModel is a record with its cluster.
type markModel struct {
	keptRecord
	mark    Mark
	release Release
	starts  int // of pod 0
}

func newMarkModel() *markModel {
	return &markModel{
		keptRecord: keptRecord{Given: []int64{10, 20}, Awaited: 20}, mark: Mark{20, "second", ""},
		release: Release{Replicas: 3, Declared: "second", AcceptsDeletion: true},
	}
}

// attempt commits a record, as the first attempt after a return does, and reports whether the pods
// serve and delete afterwards.
func (m *markModel) attempt(t *testing.T, succeeds bool) bool {
	m.give(m.Given[len(m.Given)-1] + 10)
	m.mark = ParseMark(m.advance(m.mark, m.release, succeeds, fmt.Sprint(m.starts)).String())
	for _, awaited := range []int64{m.Awaited, 0} { // The secret may be emptied.
		if m.mark.Code != "" &&
			(m.mark.AdmitsClients(awaited) || m.mark.AllowsCleanup(awaited, m.release)) {
			t.Errorf("%v holds nothing", m.mark)
		}
	}
	return m.mark.AllowsCleanup(m.Awaited, m.release)
}

func TestConsentCoversOnlyTheStateThatItNames(t *testing.T) {
	for _, snapshot := range []Mark{{}, {10, "first", ""}, {10, "second", ""}} {
		m := newMarkModel()
		abandoned := m.mark
		m.mark = snapshot
		if m.attempt(t, true) || abandoned.AdmitsClients(m.Awaited) {
			t.Errorf("%v or %v needs no consent", snapshot, abandoned)
		}
		m.release.AcceptedReturn = m.mark.Code
		if m.attempt(t, false) {
			t.Error("a failing declaration ends the hold")
		}
		for _, m.mark = range []Mark{m.mark, snapshot} {
			m.starts++
			if m.attempt(t, true) {
				t.Error("an unused consent covers another return")
			}
		}
		held := m.mark
		m.release.AcceptedReturn = m.mark.Code
		for range 2 {
			if !m.attempt(t, true) {
				t.Errorf("the consent leads to %v", m.mark)
			}
		}
		m.mark = held
		m.starts++
		if m.attempt(t, true) {
			t.Error("a used consent covers a snapshot of the held cluster")
		}
	}
}

func TestFoundedClusterNeedsNoConsent(t *testing.T) {
	m := newMarkModel()
	m.Founded = true
	m.mark = Mark{}
	if m.attempt(t, false) || m.mark.Code != "" || !m.attempt(t, true) || m.Founded {
		t.Errorf("got %+v", m)
	}
}

func TestSoundClusterHoldsOnlyTheCleanupOfAnotherRelease(t *testing.T) {
	m := newMarkModel()
	m.release.Declared = "third"
	if m.attempt(t, false) || !m.mark.AdmitsClients(m.Awaited) {
		t.Errorf("a failure leads to %v", m.mark)
	}
	for _, c := range []struct {
		release Release
		want    bool
	}{
		{Release{Replicas: 1, Declared: "second"}, true}, {Release{Replicas: 1}, true},
		{Release{Replicas: 1, Outdated: true}, false}, {Release{Known: true}, false},
	} {
		if got := m.mark.AllowsCleanup(m.Awaited, c.release); got != c.want {
			t.Errorf("for %+v, the cleanup is allowed: %t", c.release, got)
		}
	}
}

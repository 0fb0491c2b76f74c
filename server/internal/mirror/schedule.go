package mirror

import (
	"cmp"
	"time"
)

const (
	// The intervals are longer for a source that is slow to describe.
	sampleInterval   = time.Second
	settingsInterval = 5 * time.Second
	// sampleTimeout is when a sample that is not copied gives way to a newer one.
	sampleTimeout = time.Minute
	minRoundPause = 50 * time.Millisecond
	// largeSource is the inventory.size from which a pass over the settings is work for the source.
	largeSource = 1000
)

// A schedule decides what a round of the director does. It is pure.
type schedule struct {
	settingsDue, sampleDue time.Time
	checkDue               time.Time
	settingsFailed         bool
	pending                time.Time // of the sample that is not copied yet; zero without one
	passed                 time.Time // when the last pass over the settings has ended
	// interrupted is the start of the first interrupted round since a whole one with a pass.
	interrupted time.Time
}

func (s *schedule) afterRound(began time.Time, wasInterrupted bool) {
	if wasInterrupted {
		s.interrupted = cmp.Or(s.interrupted, began)
	} else if !s.passed.Before(began) {
		s.interrupted = time.Time{}
	}
}

// starves reports whether records have been copied for long while attempts at a forced promotion
// ended the passes. heard is when the source has last responded for any partition.
func (s *schedule) starves(heard time.Time) bool {
	return !s.interrupted.IsZero() && heard.Sub(s.interrupted) > maxInterruption
}

func (s *schedule) copiesSettings(now time.Time) bool { return !now.Before(s.settingsDue) }

// hastenSettings makes the settings due, because the source has other topics or describes none.
func (s *schedule) hastenSettings() { s.settingsDue = time.Time{} }

// afterSettings spends at most a twentieth of the time on a large source's settings, unless they
// take seconds. A small source gets half of the time. A slow pass over it has only waited for the
// network or a busy machine, which is no reason to let ACLs and offsets grow old.
func (s *schedule) afterSettings(began, now time.Time, size int, err error) {
	pause := 2 * now.Sub(began)
	if size >= largeSource {
		pause = 20 * now.Sub(began)
	}
	s.passed = now
	s.settingsFailed = err != nil
	s.settingsDue = began.Add(max(settingsInterval, min(pause, time.Minute)))
	if err != nil {
		s.settingsDue = now.Add(sampleInterval)
	}
}

// samples reports whether a sample is due. The ledger needs each one to begin after the previous
// one was copied.
func (s *schedule) samples(now time.Time) bool {
	return !s.settingsFailed && !now.Before(s.sampleDue) &&
		(s.pending.IsZero() || now.Sub(s.pending) > sampleTimeout)
}

func (s *schedule) afterSample(began, now time.Time, err error) {
	if err != nil {
		s.sampleDue = now.Add(sampleInterval / 4)
		return
	}
	s.pending = now
	s.sampleDue = began.Add(max(sampleInterval, 2*now.Sub(began)))
	s.afterCheck(began, now)
}

// checksTopics reports whether the source's topics are compared without a sample. The pending one
// may wait for a topic that the source has deleted.
func (s *schedule) checksTopics(now time.Time) bool {
	return !s.settingsFailed && !s.pending.IsZero() && !now.Before(s.checkDue)
}

func (s *schedule) afterCheck(began, now time.Time) {
	s.checkDue = began.Add(max(sampleInterval, 5*now.Sub(began)))
}

// afterRecord notes that the ledger has the pending sample.
func (s *schedule) afterRecord() { s.pending = time.Time{} }

// repeatSample makes another sample take the place of the pending one at once.
func (s *schedule) repeatSample() {
	s.pending = time.Time{}
	s.sampleDue = time.Time{}
}

// wait returns the time until the next round.
func (s *schedule) wait(now time.Time) time.Duration {
	switch {
	case !s.pending.IsZero():
		return min(max(now.Sub(s.pending)/2, minRoundPause), sampleInterval)
	case s.settingsFailed:
		return sampleInterval
	}
	return min(s.sampleDue.Sub(now), sampleInterval)
}

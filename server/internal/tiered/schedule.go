package tiered

import (
	"errors"
	"time"
)

const (
	// A hold lasts for at most minHold. That doubles with each backup for which it was too short,
	// so that nodes which are far apart get backups too.
	minHold = 100 * time.Millisecond
	maxHold = 16 * minHold
	// A request for a backup ends after requestAttempts failures in a row, but not before
	// requestTime, in which new leaders become ready. The backoff may be much shorter.
	requestAttempts = 6
	requestTime     = 5 * time.Second
	// reportedFailures is the number in a row from which they are a problem. A leader that changes
	// at the wrong moment is none.
	reportedFailures = 3
	// idleWait bounds a wait, because the settings change a moment after the metadata.
	idleWait = 5 * time.Second
)

// errHold marks the failures that a longer hold may avoid.
var errHold = errors.New("commits could not be paused")

// A schedule decides when the director attempts a backup. It is pure.
type schedule struct {
	requested time.Time // of the latest request that no backup has answered, or zero
	full      bool      // the request asks to upload everything again
	failed    time.Time // when a request was last given up
	running   bool
	failures  int
	retry     time.Time
	hold      time.Duration
}

// circumstances are the input of a schedule.
type circumstances struct {
	now                time.Time
	directs, mirroring bool
	interval           time.Duration
	written            time.Time // of the last backup
	owed               bool      // the cluster has had one, and its history has none
}

// An order describes one attempt.
type order struct {
	requested time.Time
	full      bool
	hold      time.Duration
}

func (s *schedule) request(now time.Time, full bool) {
	s.requested = now
	s.full = s.full || full
	s.failures = 0
	s.retry = time.Time{}
}

// next returns the attempt that is due, or else how long to wait.
func (s *schedule) next(c circumstances) (_ *order, wait time.Duration) {
	if !c.directs {
		*s = schedule{failed: s.failed}
		return nil, idleWait
	}
	if s.requested.IsZero() {
		// A backup from the future is that of a wrong clock.
		age := c.now.Sub(c.written).Abs()
		if c.interval == 0 && !c.owed || c.mirroring {
			return nil, idleWait
		}
		if age < c.interval {
			return nil, min(idleWait, c.interval-age)
		}
	}
	if c.now.Before(s.retry) {
		return nil, s.retry.Sub(c.now)
	}
	s.running = true
	return &order{s.requested, s.full, max(s.hold, minHold)}, 0
}

// finish takes the outcome of an attempt, and reports whether the status should show it.
func (s *schedule) finish(o *order, err error, now time.Time, maxBackoff time.Duration) bool {
	s.running = false
	current := !o.requested.IsZero() && s.requested.Equal(o.requested)
	if err == nil {
		s.failures = 0
		s.hold = o.hold * 15 / 16
	} else {
		s.retry = now.Add(backoff(s.failures, maxBackoff))
		s.failures++
		if errors.Is(err, errHold) {
			s.hold = min(2*o.hold, maxHold)
		}
	}
	givenUp := s.failures >= requestAttempts && now.Sub(o.requested) >= requestTime
	if current && (err == nil || givenUp) {
		s.requested = time.Time{}
		s.full = false
		if givenUp {
			s.failed = now
		}
	}
	return err == nil || s.failures >= reportedFailures
}

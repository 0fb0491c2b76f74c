package fetch

import (
	"time"

	"oncelog/partition"
)

// A follower's session acts as a subscription. Its ring holds only the partitions that need a read.
// A partition leaves the ring when the follower has settled, and returns when the partition changes
// or a request lists it. So the cost of a fetch depends only on the changed partitions, and a
// follower that stops fetching costs one flag per partition.

// watermarkDelay is how long a session must go without a request before its parked fetch returns
// only to report a new high watermark. Under load, the next records carry it instead. A stream
// waits as long.
const watermarkDelay = 3 * time.Millisecond

// A subscription is the part of a session that only followers have. The session's mu guards it.
type subscription struct {
	wake partition.Waiter // immutable; wakes the parked fetch

	open   bool // the latest request has not been answered
	urgent bool // a partition has new records or another leader since the last read
	due    bool // other changes have waited for watermarkDelay

	timer   *time.Timer // calls watermarkDue
	armed   bool
	armedAt int32 // the session epoch when the timer was set

	pollTimer *time.Timer // for the next long poll; nil while a response has it
}

// Changed implements partition.Subscriber.
func (p *sessionPartition) Changed(urgent bool) {
	s := p.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.forgotten {
		return
	}
	p.notified = true
	s.activate(p)
	switch {
	case urgent && !s.urgent:
		s.urgent = true
		s.wake.Notify()
	case !urgent && !s.armed && !s.due:
		s.arm()
	}
}

func (s *session) activate(p *sessionPartition) {
	if p.next == nil {
		s.pushBack(p)
	}
}

func (s *session) arm() {
	s.armed = true
	s.armedAt = s.epoch
	if s.timer == nil {
		s.timer = time.AfterFunc(watermarkDelay, s.watermarkDue)
	} else {
		s.timer.Reset(watermarkDelay)
	}
}

func (s *session) watermarkDue() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.armedAt != s.epoch {
		s.arm()
		return
	}
	s.armed = false
	s.due = true
	s.wake.Notify()
}

// begin makes resp the session's latest request, which ends the long poll of an earlier one.
func (s *session) begin(resp *Response) {
	resp.epoch = s.epoch
	if s.wake == nil {
		return
	}
	if s.open {
		s.wake.Notify()
	}
	resp.due = s.due
	resp.pollTimer = s.pollTimer
	s.pollTimer = nil
	s.open = true
	s.urgent = false
	s.due = false
}

// Subscriber returns what the partition must notify for the follower, or nil without a follower's
// session or a stream.
func (e *Entry) Subscriber() partition.Subscriber {
	if e.cursor != nil {
		return e.cursor
	}
	if e.cached == nil || e.cached.session.wake == nil {
		return nil
	}
	return e.cached
}

// Subscription returns the Waiter that replaces watching the entries' replicas, or nil without a
// follower's session. After each notification, the long poll must call Refresh.
func (resp *Response) Subscription() partition.Waiter {
	if resp.session == nil {
		return nil
	}
	return resp.session.wake
}

// PollTimer returns a timer that fires after d. The caller must stop it before UpdateSession, which
// keeps it for a follower's next request.
func (resp *Response) PollTimer(d time.Duration) *time.Timer {
	if resp.pollTimer == nil {
		resp.pollTimer = time.NewTimer(d)
	} else {
		resp.pollTimer.Reset(d)
	}
	return resp.pollTimer
}

// Refresh reports whether the entries must be read again. If so, it has added entries for the
// partitions that changed during the long poll. If superseded is true, a later request has taken
// over the subscription and the long poll must end.
func (resp *Response) Refresh() (changed, superseded bool) {
	if resp.Subscription() == nil {
		return false, false
	}
	s := resp.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != resp.epoch {
		s.wake.Notify() // the notification may have been for the later request
		return false, true
	}
	resp.due = s.due
	if !s.urgent && !s.due {
		return false, false
	}
	s.urgent = false
	s.due = false
	for p := s.head.next; p != &s.head; p = p.next {
		if p.readAt != s.epoch {
			resp.Entries = append(resp.Entries, s.entry(p))
		}
	}
	return true, false
}

// Overdue reports whether the entries hold a high watermark or log start offset that the follower
// must not wait for any longer.
func (resp *Response) Overdue() bool {
	if !resp.due {
		return false
	}
	resp.session.mu.Lock()
	defer resp.session.mu.Unlock()
	for i := range resp.Entries {
		if e := &resp.Entries[i]; e.cached.changedBy(e) {
			return true
		}
	}
	return false
}

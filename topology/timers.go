package topology

import (
	"fmt"
	"time"

	"oncelog/topology/internal/lane"
)

// A Clock is the time by which the timers of a stage fire.
type Clock int

const (
	// EventTime fires a timer once Tx.Watermark has reached it.
	EventTime Clock = iota
	// WallTime fires a timer once the clock of the process has reached it.
	WallTime
)

// OnTimer gives a stage timers; see [Tx.SetTimer]. Each lane calls fire for its timers that are
// due, in the order of their times, before it commits its next batch. fire is like a commit
// function: it must not block, may be called again, and its effects through tx happen exactly once.
// The timer is gone when fire is called, and tx.Due is its time.
//
// If a stage with event-time timers reads a [Between] stream, each stage that sends to that stream
// must declare it with [Topology.SendsTo].
func OnTimer[S any](t *Topology, stage string, c Clock, fire func(tx *Tx[S], key string) error) {
	s := t.stage("OnTimer", stage)
	slot, ok := t.timers[stage].(*func(*Tx[S], string) error)
	var mistake string
	switch {
	case !ok:
		mistake = "its function must take the same Tx as the commit function"
	case fire == nil || c != EventTime && c != WallTime:
		mistake = "it needs a function, and EventTime or WallTime"
	case s.Outside:
		mistake = "an Outside stage has no timers; let an earlier stage send a record"
	case *slot != nil:
		mistake = "a stage has one timer function"
	}
	if mistake != "" {
		t.fail(fmt.Errorf("OnTimer of stage %s: %s", stage, mistake))
		return
	}
	*slot = fire
	s.Stateless = false // a key must stay in its lane
	s.Clock = map[Clock]lane.Clock{EventTime: lane.EventTime, WallTime: lane.WallTime}[c]
	t.plan.Resolve()
}

// SendsTo declares the streams to which a stage sends. Its watermark then bounds that of the stages
// which read them. Send to them with the time of the input, as [Stream.SendAt] and
// [Stream.SendRecord] do.
func (t *Topology) SendsTo(stage string, streams ...interface{ Name() string }) {
	s := t.stage("SendsTo", stage)
	for _, stream := range streams {
		s.Sends = append(s.Sends, stream.Name())
	}
	t.plan.Resolve()
}

// HoldBack declares that a stage sends records with times up to d before its watermark, as a window
// with a grace period does. Later stages then wait for them.
func (t *Topology) HoldBack(stage string, d time.Duration) {
	if d < 0 {
		t.fail(fmt.Errorf("HoldBack of stage %s: %v is negative", stage, d))
	}
	t.stage("HoldBack", stage).HoldBack = d
}

// SetTimer sets the timer of key, in place of any earlier one. The zero time cancels it, and so
// does [Tx.Delete]. The stage needs [OnTimer]. Times are kept in milliseconds.
func (tx *Tx[S]) SetTimer(key string, at time.Time) {
	switch timers := tx.call.Timers; {
	case timers == nil:
		tx.fail(lane.Fatalf("the stage has no timers; call OnTimer"))
	case at.IsZero():
		timers.Cancel(key)
	default:
		timers.Set(key, at.UnixMilli())
	}
}

// Timer returns the time of the timer of key, or the zero time.
func (tx *Tx[S]) Timer(key string) time.Time {
	if tx.call.Timers != nil {
		if millis, ok := tx.call.Timers.At(key); ok {
			return fromMillis(millis)
		}
	}
	return time.Time{}
}

// NoteLate counts a record in the metric topology_late_records_total.
func (tx *Tx[S]) NoteLate() { tx.call.Out.Late++ }

func fromMillis(millis int64) time.Time { return time.UnixMilli(millis).UTC() }

package flow

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"oncelog/topology"
)

const (
	maxOverlap = 10_000                     // the windows of one record
	maxSpan    = 100 * 365 * 24 * time.Hour // keeps sums of durations from overflowing

	maxBatchWindows = 100_000 // the most windows that one batch changes
)

// Windows say which records of a key belong together. Durations count in milliseconds.
type Windows struct {
	size, every time.Duration
	sessions    bool // size is their gap
	grace       time.Duration
}

// Tumbling returns windows of one size that follow each other, counted from 1970 in UTC.
func Tumbling(size time.Duration) Windows { return Hopping(size, size) }

// Hopping returns windows of one size that begin at intervals, so they may overlap.
func Hopping(size, every time.Duration) Windows { return Windows{size: size, every: every} }

// Sessions returns windows that last as long as records follow each other within gap.
func Sessions(gap time.Duration) Windows { return Windows{size: gap, every: gap, sessions: true} }

// Grace returns windows that wait d longer for records that are out of order.
func (w Windows) Grace(d time.Duration) Windows {
	w.grace = d
	return w
}

func (w Windows) check() error {
	switch {
	case w.every < time.Millisecond || w.size > maxSpan:
		return fmt.Errorf("its windows must last from 1ms to 100 years")
	case w.every > w.size || w.size/w.every > maxOverlap:
		return fmt.Errorf("windows of %v cannot begin every %v; a record must be in 1 to %d",
			w.size, w.every, maxOverlap)
	}
	return checkSpan("grace period", w.grace)
}

func checkSpan(what string, d time.Duration) error {
	if d < 0 || d > maxSpan {
		return fmt.Errorf("its %s is %v; use 0 to 100 years", what, d)
	}
	return nil
}

// Windowed is the result of one window. It has the records from Start up to but not including End.
// A session ends 1ms after its last record.
type Windowed[S any] struct {
	Start, End time.Time
	Value      S
}

// Window aggregates the values of each key in windows of event time. It sends one result for each
// window that has records, once the watermark has passed the window and its grace period. The
// result has the key of its records, and the last millisecond of the window as its time.
//
// A record is late if any of its windows has closed. In sessions, it is late if it is more than the
// grace period behind the watermark. Tombstones are ignored.
func Window[V, S any](
	from *Flow[V], name string, w Windows, a Aggregator[V, S],
) *Flow[Windowed[S]] {
	t := from.stage.topology
	if err := w.check(); err != nil {
		t.Fail(fmt.Errorf("stage %s: %w", name, err))
	}
	if a.Add == nil || w.sessions && a.Merge == nil {
		t.Fail(fmt.Errorf("stage %s: its aggregator needs Add, and for sessions Merge", name))
	}
	in := inputOf(from, name)
	from.values().To(in)
	results := newFlow[Windowed[S]](from, name)
	if w.sessions {
		addSessions(results, in, w, a)
	} else {
		addFixedWindows(results, in, w, a)
	}
	return results
}

// addFixedWindows keeps each open window under the key "START END KEY". All that have the same span
// close by one timer, whose key is the first that they may have.
func addFixedWindows[V, S any](
	results *Flow[Windowed[S]], in topology.Stream[V], w Windows, a Aggregator[V, S],
) {
	t := results.stage.topology
	name := results.stage.name
	size := w.size.Milliseconds()
	every := w.every.Milliseconds()
	grace := w.grace.Milliseconds()
	checkStorable[S](t, name, stateAdvice)
	sendLate := lateTopic[V, S](results.stage, "-late", in)
	topology.Stage(t, name, in, topology.Whole,
		func(tx *topology.Tx[S], b topology.Batch[V]) error {
			watermark := tx.Watermark.UnixMilli()
			var buffer []byte
			for _, r := range b.Records {
				at := r.Time.UnixMilli()
				first := (floorDiv(at-size, every) + 1) * every
				if first+size+grace <= watermark {
					sendLate(tx, r)
					continue
				}
				for start := first; start <= at; start += every {
					buffer = append(strconv.AppendInt(buffer[:0], start, 10), ' ')
					buffer = append(strconv.AppendInt(buffer, start+size, 10), ' ')
					span := len(buffer)
					buffer = append(buffer, r.Key...)
					key := string(buffer)
					value, open := tx.Lookup(key)
					tx.Put(key, a.Add(value, r.Value))
					if !open {
						tx.SetTimer(key[:span], time.UnixMilli(start+size+grace))
					}
				}
			}
			return nil
		})
	topology.OnTimer(t, name, topology.EventTime, func(tx *topology.Tx[S], first string) error {
		return closeWindows(tx, first, results)
	})
	t.HoldBack(name, w.grace)
	t.LimitBatches(name, int(max(1, maxBatchWindows*every/max(size, 1))))
}

// closeWindows sends the results of one span, from a key on. It leaves the rest of many to another
// timer, so that they need not fit into one transaction.
func closeWindows[S any](tx *topology.Tx[S], first string, results *Flow[Windowed[S]]) error {
	parts := strings.SplitN(first, " ", 3)
	start, _ := strconv.ParseInt(parts[0], 10, 64) // the stage has written both
	end, _ := strconv.ParseInt(parts[1], 10, 64)
	span := len(first) - len(parts[2])
	o := outputOf(tx)
	closed := 0
	for key, value := range tx.Range(first, first[:span-1]+"!") { // "!" follows the space
		if closed == entriesPerTimer {
			tx.SetTimer(key, tx.Due)
			break
		}
		closed++
		tx.Delete(key)
		if err := results.emit(o, resultOf(key[span:], start, end, value)); err != nil {
			return err
		}
	}
	return nil
}

func resultOf[S any](key string, start, end int64, value S) topology.Record[Windowed[S]] {
	return topology.Record[Windowed[S]]{
		Key: key, Time: time.UnixMilli(end - 1).UTC(),
		Value: Windowed[S]{time.UnixMilli(start).UTC(), time.UnixMilli(end).UTC(), value},
	}
}

func floorDiv(a, b int64) int64 {
	if a%b < 0 {
		return a/b - 1
	}
	return a / b
}

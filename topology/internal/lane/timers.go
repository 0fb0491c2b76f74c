package lane

import (
	"context"
	"fmt"
	"strconv"

	"github.com/tidwall/btree"

	"oncelog/topology/internal/codec"
	"oncelog/topology/internal/table"
)

// timersPerStep is the number of timers whose effects are undone together.
const timersPerStep = 1000

// A timer is an entry of the table: timerPrefix and the key, with the time as decimal text.
type timer struct {
	atMillis int64
	name     string // with the prefix
}

// A timerQueue orders the timers of a lane by time. A copy takes constant time.
type timerQueue = btree.BTreeG[timer]

func newTimerQueue() *timerQueue {
	return btree.NewBTreeGOptions(func(a, b timer) bool {
		return a.atMillis < b.atMillis || a.atMillis == b.atMillis && a.name < b.name
	}, btree.Options{NoLocks: true})
}

func (s *Session) loadTimers() error {
	if s.stage.Clock == NoTimers {
		return nil
	}
	s.timers = newTimerQueue()
	return s.table.Ascend(table.Prefix(timerPrefix), func(name string, value []byte) bool {
		at, _ := strconv.ParseInt(string(value), 10, 64) // its firing reports a malformed one
		s.timers.Set(timer{at, name})
		return true
	})
}

// Timers holds the uncommitted changes to the timers of a lane.
type Timers struct {
	*Overlay[int64]
	queue, saved *timerQueue
}

var millisCodec = codec.For[int64]()

func newTimers(t table.Table, committed *timerQueue) *Timers {
	return &Timers{Overlay: NewOverlay(t, millisCodec), queue: committed.Copy()}
}

// At returns the time of the timer of key.
func (t *Timers) At(key string) (millis int64, ok bool) { return t.Get(timerPrefix + key) }

// Set replaces the timer of key.
func (t *Timers) Set(key string, atMillis int64) {
	if err := CheckKey(key); err != nil {
		t.Fail(Fatalf("%w", err))
		return
	}
	c := t.load(timerPrefix + key)
	if c.present && c.value == atMillis {
		return
	}
	if c.present {
		t.queue.Delete(timer{c.value, c.key})
	}
	t.change(c)
	c.value = atMillis
	c.present = true
	t.queue.Set(timer{atMillis, c.key})
}

// Cancel removes the timer of key, if there is one.
func (t *Timers) Cancel(key string) {
	// Each deletion from the table comes here, and most keys have no timer.
	name := timerPrefix + key
	if t.cells[name] == nil {
		if stored, err := t.table.Get(name); stored == nil && err == nil {
			return
		}
	}
	if c := t.load(name); c.present {
		t.queue.Delete(timer{c.value, c.key})
		t.Delete(c.key)
	}
}

func (t *Timers) savepoint(bool) {
	t.Overlay.savepoint(false)
	t.saved = t.queue.Copy()
}

func (t *Timers) rollback() {
	t.Overlay.rollback()
	t.queue = t.saved
}

// firstDue returns the earliest timer, if it is due at the watermark or the wall time.
func (s *Session) firstDue(q *timerQueue, watermark int64) (first timer, ok bool) {
	now := watermark
	if s.stage.Clock == WallTime {
		now = s.NowMillis
	}
	if q == nil || now == 0 {
		return first, false
	}
	first, ok = q.Min()
	return first, ok && first.atMillis <= now
}

// fireSome calls the timer function for the earliest timers that are due.
func (g *group) fireSome(ctx context.Context) error {
	for g.fired = 0; g.fired < timersPerStep; g.fired++ {
		due, ok := g.session.firstDue(g.timers.queue, g.tx.progress.Watermark)
		if !ok || g.fired > 0 && g.out.size() > maxTransactionBytes {
			return nil
		}
		g.timers.queue.Delete(due)
		g.timers.Delete(due.name)
		g.call.Key = due.name[len(timerPrefix):]
		g.call.DueMillis = due.atMillis
		if err := g.step(ctx, &g.call); err != nil {
			return fmt.Errorf("key %.40q: %w", g.call.Key, err)
		}
		if again, ok := g.timers.Get(due.name); ok && again <= due.atMillis {
			return Fatalf("key %.40q: its function has set it again, and not to a later time, so "+
				"it would fire forever", g.call.Key)
		}
	}
	return nil
}

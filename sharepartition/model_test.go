package sharepartition

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/sharecoordinator"
)

// A world runs random members against a bench, with a store whose writes may fail or be lost, and
// tracks every offset on its own.
type world struct {
	*bench
	t   *testing.T
	rng *rand.Rand

	stored  sharecoordinator.State
	writing *sharecoordinator.State
	// The offsets that the write under way and the next one accept or reject.
	finishing, queued []int64

	exists   map[int64]bool // in the log, and not aborted
	held     map[int64]hold // the last delivery
	finished map[int64]bool // a member was told that it is accepted or rejected
	excused  map[int64]bool // a member has tried to finish it, or it has reached the limit
}

type hold struct {
	member string
	until  time.Time
}

// TestRandomHistories checks that no record has two owners, none is delivered after its acceptance
// or beyond the limit, and none is passed without a reason, across failed writes and reloads.
func TestRandomHistories(t *testing.T) {
	for seed := range testenv.Size[uint64](60, 300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &world{
				bench: newBench(), t: t, rng: rand.New(rand.NewPCG(seed, 0)),
				exists: map[int64]bool{}, held: map[int64]hold{},
				finished: map[int64]bool{}, excused: map[int64]bool{},
			}
			w.limits.DeliveryLimit = int16(2 + w.rng.IntN(6))
			w.limits.MaxLocks = 5 + w.rng.Int64N(40)
			w.limits.DeadLetters = seed%2 == 0
			w.fillLog()
			for range 300 {
				w.step()
				w.check()
			}
			w.drain()
		})
	}
}

func (w *world) fillLog() {
	for next := int64(0); next < 120; {
		if w.rng.IntN(8) == 0 {
			next += w.rng.Int64N(10)
		}
		b := logBatch{first: next, last: next + w.rng.Int64N(8), aborted: w.rng.IntN(8) == 0}
		for ; next <= b.last; next++ {
			w.exists[next] = !b.aborted
		}
		w.log = append(w.log, b)
	}
}

func (w *world) step() {
	member := fmt.Sprint("m", w.rng.IntN(3))
	switch n := w.rng.IntN(100); {
	case n < 25:
		w.take(member)
	case n < 60:
		w.answer(member)
	case n < 85:
		w.advanceWrite(w.rng.IntN(5) > 0)
	case n < 90:
		w.now = w.now.Add(time.Duration(w.rng.IntN(25)) * time.Second)
		w.expire(&w.limits, w.now)
	case n < 93:
		w.abandon(func(m string) bool { return m == member }, &w.limits, w.now)
		w.forget(func(_ int64, h hold) bool { return h.member == member })
	case n < 96:
		w.archive(w.dead())
	case n < 98: // compaction
		i := w.rng.IntN(len(w.log) - 1)
		for o := w.log[i].first; o <= w.log[i].last; o++ {
			w.exists[o] = false
		}
		w.log = slices.Delete(w.log, i, i+min(1, len(w.log)-2))
	default:
		w.reload()
	}
}

func (w *world) forget(which func(int64, hold) bool) {
	for o, h := range w.held {
		if which(o, h) {
			delete(w.held, o)
		}
	}
}

func (w *world) take(member string) []Acquired {
	d := Demand{1 + w.rng.Int64N(12), w.rng.Int64N(10), w.rng.IntN(2) == 0}
	got := w.fetch(member, d, 1+w.rng.IntN(5))
	for _, a := range got {
		for o := a.First; o <= a.Last; o++ {
			aborted := slices.ContainsFunc(w.log,
				func(b logBatch) bool { return b.aborted && b.first <= o && o <= b.last })
			if w.finished[o] || w.held[o].until.After(w.now) || aborted {
				w.t.Fatalf("%d is delivered: finished %v, held %v, aborted %v",
					o, w.finished[o], w.held[o], aborted)
			}
			w.held[o] = hold{member, w.now.Add(w.limits.LockDuration)}
			w.excused[o] = w.excused[o] || a.Count == w.limits.DeliveryLimit
		}
		if a.Count > w.limits.DeliveryLimit {
			w.t.Fatalf("%v is beyond the limit", a)
		}
	}
	if n := (&Records{Acquired: got}).Count(); d.Exact && n > d.MaxRecords {
		w.t.Fatalf("got %v for %+v", got, d)
	}
	return got
}

// answer acknowledges a random range, which the member may not own.
func (w *world) answer(member string) {
	first := w.start + w.rng.Int64N(w.end-w.start+1)
	if h, ok := w.held[first]; ok && w.rng.IntN(10) > 0 {
		member = h.member
	}
	a := Acknowledgement{First: first, Last: first + w.rng.Int64N(3)}
	for range a.Last - a.First + 1 {
		a.Types = append(a.Types, []int8{0, 1, 1, 2, 2, 2, 3, 4}[w.rng.IntN(8)])
	}
	before := w.describe()
	if _, err := w.acknowledge(member, []Acknowledgement{a}, &w.limits, w.now); err != nil {
		if after := w.describe(); after != before {
			w.t.Fatalf("%v changed\n%s\nto\n%s", err, before, after)
		}
		return
	}
	for i, kind := range a.Types {
		o := first + int64(i)
		if h, ok := w.held[o]; ok && h.member != member {
			w.t.Fatalf("%s acknowledged %d of %s", member, o, h.member)
		}
		if kind != ackRenew {
			delete(w.held, o)
		}
		if kind != ackRenew && kind != ackRelease {
			w.excused[o] = true
			w.queued = append(w.queued, o)
		}
	}
}

// advanceWrite begins a write or ends it. A write that fails may be stored all the same.
func (w *world) advanceWrite(succeeds bool) {
	if w.writing == nil {
		if len(w.changes) > 0 {
			w.writing = new(w.beginWrite())
			w.finishing = w.queued
			w.queued = nil
		}
		return
	}
	if succeeds || w.rng.IntN(2) == 0 {
		w.stored.StartOffset = max(w.stored.StartOffset, w.writing.StartOffset)
		w.stored.Batches = sharecoordinator.Merge(
			w.stored.Batches, w.writing.Batches, w.stored.StartOffset)
	}
	w.endWrite(map[bool]error{false: errors.New("failed")}[succeeds])
	for _, o := range w.finishing {
		w.finished[o] = w.finished[o] || succeeds
	}
	w.writing = nil
	w.finishing = nil
}

func (w *world) reload() {
	if w.writing != nil {
		w.advanceWrite(false)
	}
	w.machine = newMachine(w.stored.StartOffset, w.stored.Batches, &w.limits)
	w.queued = nil
	clear(w.held)
}

func (w *world) check() {
	next := w.start
	for i, s := range w.spans {
		if s.first != next || s.len() < 1 || i == 0 && s.state.done() {
			w.t.Fatalf("span %d breaks the invariant:\n%s", i, w.describe())
		}
		next = s.last + 1
	}
	c := w.counts(200)
	if next != w.end || c.Waiting+c.Locked+c.Retried+c.Dying+c.Done != c.End-c.Start {
		w.t.Fatalf("counts %+v of\n%s", c, w.describe())
	}
	for o := range w.start {
		if w.exists[o] && !w.excused[o] {
			w.t.Fatalf("%d is lost:\n%s", o, w.describe())
		}
	}
}

// drain accepts whatever is left, which must take the start to the end of the log.
func (w *world) drain() {
	w.reload()
	for {
		w.archive(w.dead())
		got := w.take("last")
		if got == nil {
			break
		}
		for _, a := range got {
			acks := []Acknowledgement{{a.First, a.Last, []int8{ackAccept}}}
			if _, err := w.acknowledge("last", acks, &w.limits, w.now); err != nil {
				w.t.Fatal(err)
			}
			for o := a.First; o <= a.Last; o++ {
				w.excused[o] = true
			}
		}
		w.advanceWrite(true)
		w.advanceWrite(true)
	}
	w.check()
	if w.start != w.log[len(w.log)-1].last+1 {
		w.t.Fatalf("stuck at\n%s", w.describe())
	}
}

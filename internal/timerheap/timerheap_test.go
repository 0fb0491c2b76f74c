package timerheap

import (
	"math/rand/v2"
	"testing"
	"time"
)

func at(second int64) time.Time { return time.Unix(second, 0) }

func wantDue(t *testing.T, h *Heap[string], second int64, want string) {
	t.Helper()
	got := ""
	for timer := h.PopDue(at(second)); timer != nil; timer = h.PopDue(at(second)) {
		got += timer.Value
	}
	if got != want {
		t.Errorf("due at %d: got %q, want %q", second, got, want)
	}
}

func TestOrderIsDeadlineThenRank(t *testing.T) {
	var h Heap[string]
	h.Add(at(3), "e")
	for _, rank := range []int{2, 0, 1} {
		h.Start(&Timer[string]{Value: "bcd"[rank : rank+1], Rank: rank}, at(2))
	}
	h.Add(at(1), "a")
	wantDue(t, &h, 0, "")
	wantDue(t, &h, 2, "abcd")
	wantDue(t, &h, 3, "e")
	if next := h.Next(); !next.IsZero() {
		t.Errorf("Next of an empty heap = %v", next)
	}
}

func TestRestartAndStop(t *testing.T) {
	var h Heap[string]
	a := h.Add(at(2), "a")
	b := h.Add(at(3), "b")
	c := h.Add(at(4), "c")
	h.Start(a, at(9))
	h.Start(c, at(1))
	h.Stop(b)
	h.Stop(b)
	h.Stop(nil)
	wantDue(t, &h, 1, "c")
	wantDue(t, &h, 8, "")
	if next := h.Next(); !next.Equal(at(9)) {
		t.Errorf("Next = %v, want %v", next, at(9))
	}
	h.Start(b, at(10))
	wantDue(t, &h, 10, "ab")
}

// Under random restarts and stops, every timer fires exactly at its deadline.
func TestRandomOperations(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var h Heap[string]
	timers := make([]Timer[string], 50)
	for second := range int64(3000) {
		timer := &timers[r.IntN(len(timers))]
		switch r.IntN(4) {
		case 0, 1:
			h.Start(timer, at(second+r.Int64N(200)))
		case 2:
			h.Stop(timer)
		}
		now := at(second)
		for due := h.PopDue(now); due != nil; due = h.PopDue(now) {
			if due.Running() || !due.Deadline().Equal(now) {
				t.Fatalf("popped %+v at %v", due, now)
			}
		}
		for i := range timers {
			timer := &timers[i]
			if !timer.Running() {
				continue
			}
			if h.timers[timer.index] != timer {
				t.Fatalf("timer %+v is not at its index", timer)
			}
			if d := timer.Deadline(); !d.After(now) || h.Next().After(d) {
				t.Fatalf("missed deadline %v at %v; Next = %v", d, now, h.Next())
			}
		}
	}
}

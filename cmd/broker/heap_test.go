package main

import (
	"runtime"
	"testing"

	"oncelog/internal/testenv"
)

// The GC target is at least twice the floor, unless the environment configures the collector.
func TestHeapFloor(t *testing.T) {
	next := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.NextGC
	}
	for _, test := range []struct {
		gogc, limit string
		raised      bool
	}{{"", "", true}, {"100", "", false}, {"", "64MiB", false}} {
		t.Setenv("GOGC", test.gogc)
		t.Setenv("GOMEMLIMIT", test.limit)
		release := raiseHeapFloor(heapFloor)
		if got := next(); (got >= 2*heapFloor) != test.raised {
			t.Errorf("GOGC=%q GOMEMLIMIT=%q: the next collection is at %d bytes",
				test.gogc, test.limit, got)
		}
		release()
	}
}

// Freed memory is returned to the operating system once the process is idle.
func TestHeapIsTrimmedWhenIdle(t *testing.T) {
	const spare = 4 * maxSpareHeap
	defer trimHeap(heapIdleDelay / 100)()
	work := make([]byte, spare)
	for i := range work {
		work[i] = 1
	}
	runtime.KeepAlive(work)
	runtime.GC() // frees work
	if !testenv.Poll(2*heapIdleDelay, func() bool { return spareHeap() <= maxSpareHeap }) {
		t.Fatalf("%d bytes were not released", spareHeap())
	}
}

package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

// heapFloor is the size in bytes of an allocation that makes garbage collections less frequent. The
// collector runs when the heap has doubled, and a broker's live heap is small, so without the floor
// it would run after every 4 MiB of allocations. A higher GOGC would also help, but it would
// multiply the garbage that large requests leave.
const heapFloor = 16 << 20

// pipeHeapFloor is the same for the commands that produce or consume.
const pipeHeapFloor = 64 << 20

// relayHeapFloor is the same for the outbox relay, which runs all the time beside an application.
const relayHeapFloor = 4 << 20

// raiseHeapFloor allocates a floor and returns a function that releases it. The memory is never
// touched, so it is not resident. If GOGC or GOMEMLIMIT is set, raiseHeapFloor does nothing.
func raiseHeapFloor(size int) (release func()) {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	floor := make([]byte, size)
	return func() { runtime.KeepAlive(floor) }
}

const (
	// maxSpareHeap is the number of unused heap bytes that an idle process may keep.
	maxSpareHeap = 8 << 20
	// heapIdleDelay is the time without a garbage collection after which the process counts as
	// idle.
	heapIdleDelay = 5 * time.Second
)

// trimHeap returns unused memory to the operating system after a burst of work. The runtime alone
// would keep enough for the heap to double. The check runs once, when no garbage collection has
// happened for delay, so an idle process does not poll.
func trimHeap(delay time.Duration) (stop func()) {
	var stopped, trimming atomic.Bool
	timer := time.AfterFunc(delay, func() {
		if spareHeap() > maxSpareHeap {
			trimming.Store(true)
			debug.FreeOSMemory()
		}
	})
	afterEachGC(func() (again bool) {
		// The collection that FreeOSMemory triggers does not count as activity.
		if !trimming.Swap(false) && !stopped.Load() {
			timer.Reset(delay)
		}
		return !stopped.Load()
	})
	return func() {
		stopped.Store(true)
		timer.Stop()
	}
}

// afterEachGC calls do after each garbage collection until do returns false.
func afterEachGC(do func() (again bool)) {
	runtime.AddCleanup(new([64]byte), func(int) {
		if do() {
			afterEachGC(do)
		}
	}, 0)
}

// spareHeap returns the number of resident heap bytes that are free or possibly garbage, that is,
// allocated since the last collection.
func spareHeap() uint64 {
	samples := []metrics.Sample{
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/gc/heap/live:bytes"},
	}
	metrics.Read(samples)
	free := samples[0].Value.Uint64()
	objects := samples[1].Value.Uint64()
	live := samples[2].Value.Uint64()
	return free + objects - min(objects, live)
}

package network

import (
	"math"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"oncelog/internal/sysmon"
)

const (
	// keeperSleep is the length of one sleep. The load is checked after each.
	keeperSleep = 10 * time.Millisecond
	// The keeper starts when keeperThreshold requests arrive within keeperWindow.
	keeperThreshold = 16
	keeperWindow    = keeperThreshold * keeperSleep / 2
	// The keeper stops if the process uses more than keeperMaxCPU during one sleep.
	keeperMaxCPU = keeperSleep * 8 / 10
	// keeperBackoff is how long it then stays off.
	keeperBackoff = 100 * time.Millisecond
)

// sysmonKeeper keeps the runtime's monitor thread, sysmon, from parking between requests.
//
// When all processors are idle, sysmon parks, and the next request pays several system calls and
// thread switches to wake it. Under a light load the keeper therefore holds one processor, and
// sysmon stays in its 10 ms cycle.
type sysmonKeeper struct {
	stop     <-chan struct{} // closed when the service closes
	requests rateMeter
	running  atomic.Bool // the goroutine exists
	blocked  atomic.Bool // a request waited for an fsync
}

// noteRequest counts a request, and starts the keeper if the rate is high enough.
func (k *sysmonKeeper) noteRequest(now time.Duration) {
	if k.requests.add(now, keeperThreshold) < keeperWindow && !k.running.Load() &&
		!k.running.Swap(true) {
		go k.run()
	}
}

// noteBlocked stops the keeper, because fsyncs occupy processors.
func (k *sysmonKeeper) noteBlocked() {
	if !k.blocked.Load() {
		k.blocked.Store(true)
	}
}

// run holds a processor while requests keep arriving and the load stays light.
func (k *sysmonKeeper) run() {
	defer k.running.Store(false)
	sample := func(nap func()) (busy, quiet bool) {
		before := k.requests.count.Load()
		used := cpuTime()
		nap()
		return cpuTime()-used > keeperMaxCPU ||
			k.blocked.Swap(false), k.requests.count.Load() == before
	}
	busy, quiet := sample(func() { k.pause(keeperSleep) })
	for !busy && !quiet && runtime.GOMAXPROCS(0) > 1 {
		busy, quiet = sample(k.hold)
	}
	if busy {
		k.pause(keeperBackoff)
	}
}

// pause sleeps for d or until the service closes.
func (k *sysmonKeeper) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-k.stop:
	}
}

// hold holds a processor for one sleep, or only sleeps while a call waits for the disk.
func (k *sysmonKeeper) hold() {
	start := time.Now()
	if !sysmon.Hold(keeperSleep) {
		k.pause(keeperSleep - time.Since(start))
	}
}

// cpuTime returns the CPU time of the process.
func cpuTime() time.Duration {
	var used unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &used) != nil {
		return 0
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// rateMeter measures the time between every nth event.
type rateMeter struct {
	count atomic.Int64
	since atomic.Int64 // clock time of the last nth event
}

// add counts an event. At every nth it returns the time since the previous nth, and otherwise the
// largest duration.
func (r *rateMeter) add(now time.Duration, n int64) time.Duration {
	if r.count.Add(1)%n != 0 {
		return math.MaxInt64
	}
	return now - time.Duration(r.since.Swap(int64(now)))
}

package diskwatch

import (
	"sync"
	"time"
)

// flushWindow is the time over which flushes are averaged.
const flushWindow = time.Second

// Flushes measures the syncs that acknowledgements wait for. Unlike background syncs, they are
// small on every node, so their latencies are comparable across nodes. It is safe for concurrent
// use.
type Flushes struct {
	mu     sync.Mutex
	window time.Duration // elapsed part of the current window
	total  time.Duration
	count  int64
	means  [2]time.Duration // of the last two windows; 0 without a flush
}

// Observe records the duration of one flush.
func (f *Flushes) Observe(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.total += d
	f.count++
}

// Sample returns the lower and the higher mean of the last two windows. elapsed is as for
// Disk.Sample.
func (f *Flushes) Sample(elapsed time.Duration) (low, high time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.window += elapsed
	if f.window >= flushWindow {
		f.means = [2]time.Duration{f.means[1], f.total / time.Duration(max(f.count, 1))}
		f.window = 0
		f.total = 0
		f.count = 0
	}
	return min(f.means[0], f.means[1]), max(f.means[0], f.means[1])
}

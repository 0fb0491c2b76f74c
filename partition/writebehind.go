package partition

import "sync/atomic"

const (
	// writeBehindBytes is how much a successor copies between two requests for writeback.
	writeBehindBytes = 4 << 20
	// maxWriteBehinds is the number of successors of a log directory that are written back at once.
	maxWriteBehinds = 4
)

// writeBehind writes a successor's log back while it is being copied. The disk then works at the
// same time as the network, and the fsync that ends the copy is short. A long one would also stall
// the appends to other partitions on the file system.
type writeBehind struct {
	bytes  int         // copied since the last request; owned by the Follower's goroutine
	queued atomic.Bool // a request has not started yet
}

// add counts bytes that were appended to p. It does not block.
func (w *writeBehind) add(p *Partition, bytes int) {
	if !p.successor.Load() {
		return
	}
	if w.bytes += bytes; w.bytes < writeBehindBytes || w.queued.Swap(true) {
		return
	}
	w.bytes = 0
	p.env.writeBehindPool.Add(func() {
		w.queued.Store(false)
		p.writeOut()
	})
}

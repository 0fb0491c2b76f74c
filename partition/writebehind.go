package partition

import "sync/atomic"

const (
	// writeBehindBytes is how much is appended to a log between two requests for writeback.
	writeBehindBytes = 1 << 20
	// maxWriteBehinds is the number of successors of a log directory that are written back at once.
	maxWriteBehinds = 4
)

// writeBehind writes a log back while it grows, because a large backlog that is written at once
// stalls the appends to all partitions on the file system.
//
// It applies to a successor: the disk then works at the same time as the network, and the fsync
// that ends the copy is short. After [LogDirs.SetWriteBehind] it applies to all logs. The others
// take turns, and are skipped during a round of the recoveryPointFlusher, so that they add little
// to the queue of a saturated disk.
type writeBehind struct {
	bytes  int         // appended since the last request; guarded by Partition.mu
	queued atomic.Bool // a request has not started yet
}

// addLocked counts bytes that were appended to p. It does not block.
func (w *writeBehind) addLocked(p *Partition, bytes int) {
	pool := &p.env.writeAllPool
	successor := p.successor.Load()
	if successor {
		pool = &p.env.writeBehindPool
	} else if !p.env.writeAllBehind.Load() || syncsEveryAppend(p.cfg.Load()) {
		return
	}
	w.bytes += bytes
	if w.bytes < writeBehindBytes || w.queued.Swap(true) {
		return
	}
	w.bytes = 0
	pool.Add(func() {
		w.queued.Store(false)
		if successor || !p.env.flusher.running.Load() {
			p.writeOut()
		}
	})
}

// SetWriteBehind sets whether all logs are written back while they grow. That shortens stalls, but
// slows a burst that the page cache could have absorbed. It does not block.
func (d *LogDirs) SetWriteBehind(on bool) {
	for _, s := range d.opened {
		s.env.writeAllBehind.Store(on)
	}
}

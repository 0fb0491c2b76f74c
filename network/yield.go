package network

import (
	"sync/atomic"
	"time"
)

const (
	// yieldMinOthers is the number of writes by other connections that justifies a yield.
	yieldMinOthers = 10
	// yieldMaxInterval bounds the average time between those writes. At a lower rate, no other
	// connection is likely to be runnable.
	yieldMaxInterval = 100 * time.Microsecond
)

// yieldPolicy decides whether a connection yields the processor before it writes. With many busy
// connections, yielding groups the reads and the writes, which lowers the CPU time per request.
// With few, the trip through the scheduler costs more than it saves.
type yieldPolicy struct {
	lastSeq  int64         // sequence number of the connection's last write
	lastTime time.Duration // clock time of that write
}

// shouldYield counts a write in seq, which all connections share, and reports whether to yield.
func (p *yieldPolicy) shouldYield(seq *atomic.Int64, now time.Duration) bool {
	n := seq.Add(1)
	others := n - p.lastSeq - 1
	span := now - p.lastTime
	p.lastSeq = n
	p.lastTime = now
	return others >= yieldMinOthers && span < time.Duration(others)*yieldMaxInterval
}

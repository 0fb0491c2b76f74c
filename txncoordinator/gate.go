package txncoordinator

import (
	"sync"

	"oncelog/protocol"
)

// A Gate fences marker requests: it rejects one that its sender has since abandoned and resent. The
// zero Gate is ready for use, and safe for concurrent use.
type Gate struct {
	mu     sync.RWMutex                   // read-locked while admitted markers are appended
	latest map[int32]protocol.MarkerStamp // by sender
}

// Admit calls write and reports true, unless a later generation of the stamp's sender has been
// admitted. write must append or queue its markers without waiting for their commit. It returns
// before any write of a later generation begins.
//
// The gate keeps one entry for each sender, so the caller must check that stamp.Node is a broker.
func (g *Gate) Admit(stamp protocol.MarkerStamp, write func()) bool {
	g.mu.RLock()
	if precedes(g.latest[stamp.Node], stamp) {
		g.mu.RUnlock()
		g.advance(stamp)
		g.mu.RLock()
	}
	defer g.mu.RUnlock()
	if precedes(stamp, g.latest[stamp.Node]) {
		return false
	}
	write()
	return true
}

func (g *Gate) advance(stamp protocol.MarkerStamp) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.latest == nil {
		g.latest = make(map[int32]protocol.MarkerStamp)
	}
	if precedes(g.latest[stamp.Node], stamp) {
		g.latest[stamp.Node] = stamp
	}
}

func precedes(a, b protocol.MarkerStamp) bool {
	return a.BrokerEpoch < b.BrokerEpoch ||
		a.BrokerEpoch == b.BrokerEpoch && a.Generation < b.Generation
}

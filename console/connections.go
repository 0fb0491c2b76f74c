package console

import (
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
)

const maxConnections = 512

// connections bounds the open connections. Above the limit, it closes the oldest connection of the
// longer list, waiting or active. So peers that never send or never read cannot lock out probes.
type connections struct {
	limit int

	mu              sync.Mutex
	waiting, active []net.Conn // without and with a complete request, oldest first
}

func newConnections(limit int) *connections {
	return &connections{limit: limit}
}

func (c *connections) track(conn net.Conn, state http.ConnState) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn() // its Close does not block
	}
	if evicted := c.update(conn, state); evicted != nil {
		evicted.Close()
	}
}

func (c *connections) update(conn net.Conn, state http.ConnState) (evicted net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	same := func(other net.Conn) bool { return other == conn }
	before := len(c.waiting) + len(c.active)
	c.waiting = slices.DeleteFunc(c.waiting, same)
	c.active = slices.DeleteFunc(c.active, same)
	switch open := len(c.waiting)+len(c.active) < before; {
	case state == http.StateNew, state == http.StateIdle && open:
		c.waiting = append(c.waiting, conn)
	case state == http.StateActive && open:
		c.active = append(c.active, conn)
	}
	switch {
	case len(c.waiting)+len(c.active) <= c.limit:
	case len(c.waiting) > len(c.active):
		evicted = c.waiting[0]
		c.waiting = c.waiting[1:]
	default:
		evicted = c.active[0]
		c.active = c.active[1:]
	}
	return evicted
}

// closeWaiting closes the connections without a request. Browsers open such spare ones, and
// http.Server.Shutdown would wait five seconds for them.
func (c *connections) closeWaiting() {
	c.mu.Lock()
	waiting := slices.Clone(c.waiting)
	c.mu.Unlock()
	for _, conn := range waiting {
		conn.Close()
	}
}

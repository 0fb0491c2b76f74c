package console

import (
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
)

const maxConnections = 512

// connections bounds the open connections. One too many closes the one that has waited longest for
// a request, so silent peers cannot lock out the probes.
type connections struct {
	limit int

	mu      sync.Mutex
	open    map[net.Conn]bool
	waiting []net.Conn // those of open without a complete request, oldest first
}

func newConnections(limit int) *connections {
	return &connections{limit: limit, open: map[net.Conn]bool{}}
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
	c.waiting = slices.DeleteFunc(c.waiting, func(other net.Conn) bool { return other == conn })
	switch {
	case state == http.StateNew, state == http.StateIdle && c.open[conn]:
		c.open[conn] = true
		c.waiting = append(c.waiting, conn)
	case state == http.StateClosed, state == http.StateHijacked:
		delete(c.open, conn)
	}
	if len(c.open) > c.limit {
		evicted = c.waiting[0]
		c.waiting = slices.Delete(c.waiting, 0, 1)
		delete(c.open, evicted)
	}
	return evicted
}

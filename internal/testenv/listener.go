package testenv

import (
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// backlog is the number of connections that may wait for Accept. Further ones are refused.
const backlog = 1024

// A Listener accepts in-memory connections. It is safe for concurrent use.
type Listener struct {
	addr net.Addr

	mu     sync.Mutex
	queue  chan net.Conn // closed by Close
	closed bool
}

// NewListener returns a listener that reports address as its own. If address is not of the form
// ip:port, it reports the zero TCP address.
func NewListener(address string) *Listener {
	addr, _ := netip.ParseAddrPort(address)
	return &Listener{addr: net.TCPAddrFromAddrPort(addr), queue: make(chan net.Conn, backlog)}
}

// Dial returns the client's end of a new [net.Pipe] to l.
func (l *Listener) Dial() (net.Conn, error) {
	client, server := net.Pipe()
	if err := l.Offer(server); err != nil {
		return nil, err
	}
	return client, nil
}

// Offer queues the server's end of a connection for Accept. It fails if l is closed or full.
func (l *Listener) Offer(conn net.Conn) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || len(l.queue) == backlog {
		return syscall.ECONNREFUSED
	}
	l.queue <- conn
	return nil
}

// Accept blocks until a connection is queued or l is closed.
func (l *Listener) Accept() (net.Conn, error) {
	if conn, ok := <-l.queue; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// Close closes l and the connections that have not been accepted.
func (l *Listener) Close() error {
	l.mu.Lock()
	if !l.closed {
		l.closed = true
		close(l.queue)
	}
	l.mu.Unlock()
	for conn := range l.queue {
		conn.Close()
	}
	return nil
}

// Closed reports whether Close has been called.
func (l *Listener) Closed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

// Addr returns the address given to [NewListener].
func (l *Listener) Addr() net.Addr { return l.addr }

package network

import (
	"cmp"
	"crypto/tls"
	"net"
	"runtime"
	"sync"
)

const (
	maxRecordBytes = 16 << 10       // the most plaintext that a TLS record holds
	maxBatchBytes  = 2 * flushBytes // of plaintext in one write to the socket
)

// A batchingConn is a TLS connection that sends many records with one system call. By itself,
// crypto/tls makes one for each. Reading ahead likewise gains nothing: its copy costs as much.
type batchingConn struct {
	*tls.Conn
	socket  *recordSocket
	writeMu sync.Mutex // acquired before the socket's lock
}

func newBatchingConn(socket net.Conn, config *tls.Config) *batchingConn {
	records := &recordSocket{Conn: socket}
	return &batchingConn{Conn: tls.Server(records, config), socket: records}
}

func (c *batchingConn) Write(b []byte) (n int, err error) {
	// Go's AES-GCM for amd64 keeps blocks in its stack frame, and is a seventh slower if one
	// crosses a page. At the depth of a response, one would; see tests/bench/README.md.
	var padding [512]byte
	runtime.KeepAlive(&padding)

	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	for len(b)-n > maxRecordBytes {
		batch := b[n:min(len(b), n+maxBatchBytes)]
		c.socket.hold(len(batch) + len(batch)/16)
		_, err := c.Conn.Write(batch)
		if err := cmp.Or(c.socket.release(), err); err != nil {
			return n, err
		}
		n += len(batch)
	}
	m, err := c.Conn.Write(b[n:])
	return n + m, err
}

// A recordSocket collects what is written between hold and release.
type recordSocket struct {
	net.Conn
	mu   sync.Mutex // the reader writes too: alerts and key updates
	held *buffer
}

func (s *recordSocket) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held == nil {
		return s.Conn.Write(b)
	}
	s.held.b = append(s.held.b, b...)
	return len(b), nil
}

func (s *recordSocket) hold(size int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = newBuffer(size)
}

func (s *recordSocket) release() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.Conn.Write(s.held.b)
	s.held.free()
	s.held = nil
	return err
}

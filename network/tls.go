package network

import (
	"cmp"
	"crypto/tls"
	"net"
	"slices"
	"sync"
)

const (
	// tlsRecordBytes is the largest payload of a TLS record.
	tlsRecordBytes = 16 << 10

	// tlsBatchBytes is the payload of the records that share a system call. With their overhead
	// they fit a buffer of 128 KiB.
	tlsBatchBytes = 7 * tlsRecordBytes
)

// A tlsConn writes several records with one system call, where crypto/tls takes one for each. One
// goroutine at a time may write.
type tlsConn struct {
	*tls.Conn
	socket batchingConn
}

func newTLSConn(socket net.Conn, config *tls.Config) *tlsConn {
	c := &tlsConn{socket: batchingConn{Conn: socket}}
	c.Conn = tls.Server(&c.socket, config)
	return c
}

func (c *tlsConn) Write(b []byte) (n int, err error) {
	if len(b) <= tlsRecordBytes {
		return c.Conn.Write(b)
	}
	for chunk := range slices.Chunk(b, tlsBatchBytes) {
		c.socket.begin(len(chunk) + len(chunk)/64)
		_, err := c.Conn.Write(chunk)
		if err := cmp.Or(err, c.socket.flush()); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}

// A batchingConn collects the writes between begin and flush.
type batchingConn struct {
	net.Conn

	// mu is held during writes. It keeps records in order when a read sends an alert or a new key.
	mu    sync.Mutex
	batch *buffer // nil outside of a batch
}

func (c *batchingConn) begin(size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.batch = newBuffer(size)
}

func (c *batchingConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.batch == nil {
		return c.Conn.Write(b)
	}
	c.batch.b = append(c.batch.b, b...)
	return len(b), nil
}

func (c *batchingConn) flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err := c.Conn.Write(c.batch.b)
	c.batch.free()
	c.batch = nil
	return err
}

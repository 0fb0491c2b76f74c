package sim

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// A conn is one end of a TCP connection. It has one reader at a time, and writes never block.
type conn struct {
	net           *fabric
	id            int // the same at both ends
	peer          *conn
	route         route // of the bytes written here
	local, remote *net.TCPAddr
	wake          chan struct{} // capacity 1; tells the reader to look again
	timer         *time.Timer   // owned by the reader

	// Guarded by net.mu.
	inbox    []segment
	deadline time.Time // of reads
	closed   bool
	resetAt  time.Time // when reads and writes start to fail; zero if never
	lost     bool      // the host lost power with this end open
	rebooted bool      // lost, and the host is up again
	greeting []byte    // the first write, if it opened a raft connection
}

// A segment is the data of one write. Nil data is the end of the stream.
type segment struct {
	due  time.Time
	data []byte
}

func (c *conn) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// earlier returns the earlier of two times, where zero means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		n, next, err := c.tryRead(b)
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		if next.IsZero() {
			<-c.wake
			continue
		}
		c.timer.Reset(time.Until(next))
		select {
		case <-c.wake:
			c.timer.Stop()
		case <-c.timer.C:
		}
	}
}

// tryRead returns data, an error, or the time at which one of them is due.
func (c *conn) tryRead(b []byte) (n int, next time.Time, err error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	switch {
	case c.closed:
		return 0, next, opError("read", net.ErrClosed)
	case passed(c.deadline):
		return 0, next, opError("read", os.ErrDeadlineExceeded)
	case passed(c.resetAt):
		return 0, next, opError("read", syscall.ECONNRESET)
	}
	for len(c.inbox) > 0 && passed(c.inbox[0].due) && n < len(b) {
		s := &c.inbox[0]
		if s.data == nil {
			if n == 0 {
				err = io.EOF
			}
			break
		}
		copied := copy(b[n:], s.data)
		n += copied
		s.data = s.data[copied:]
		if len(s.data) == 0 {
			c.inbox = c.inbox[1:]
		}
	}
	next = earlier(c.deadline, c.resetAt)
	if len(c.inbox) > 0 {
		next = earlier(next, c.inbox[0].due)
	}
	return n, next, err
}

func (c *conn) Write(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	switch {
	case c.closed:
		return 0, opError("write", net.ErrClosed)
	case passed(c.resetAt):
		return 0, opError("write", syscall.ECONNRESET)
	case len(b) > 0:
		c.net.transmitLocked(c, append([]byte(nil), b...))
	}
	return len(b), nil
}

// sendLocked queues a segment for the other end, behind all earlier ones.
func (c *conn) sendLocked(data []byte) (due time.Time) {
	due = c.net.arrivalLocked(c.route)
	to := c.peer
	if n := len(to.inbox); n > 0 && due.Before(to.inbox[n-1].due) {
		due = to.inbox[n-1].due
	}
	if to.rebooted {
		c.resetLocked(due)
	}
	to.inbox = append(to.inbox, segment{due, data})
	if len(to.inbox) == 1 {
		to.signal()
	}
	return due
}

func (c *conn) resetLocked(at time.Time) {
	c.resetAt = earlier(c.resetAt, at)
	c.signal()
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	if !c.closed {
		c.closed = true
		c.signal()
		c.sendLocked(nil)
	}
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.deadline = t
	c.signal()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return c.local }
func (c *conn) RemoteAddr() net.Addr             { return c.remote }

func opError(op string, err error) error {
	if errno, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Err: err}
}

// A listener is a listening socket.
type listener struct {
	stack   *stack
	addr    *net.TCPAddr
	backlog chan *conn    // a dial is refused when it is full
	closed  chan struct{} // closed under net.mu
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.closed:
		return nil, opError("accept", net.ErrClosed)
	}
}

func (l *listener) Close() error {
	l.stack.net.mu.Lock()
	defer l.stack.net.mu.Unlock()
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	if l.stack.listeners[l.addr.Port] != l {
		return
	}
	delete(l.stack.listeners, l.addr.Port)
	close(l.closed)
	for {
		select {
		case c := <-l.backlog:
			c.closeLocked()
		default:
			return
		}
	}
}

package network

import (
	"context"
	"net"
	"sync"
	"time"

	"oncelog/protocol"
)

// beforeLogin returns the function that serves a connection which begins with magic, before TLS and
// before any login. It returns nil if no protocol has that magic.
func (c *conn) beforeLogin(magic string) func(context.Context, *Session, net.Conn) {
	switch {
	case magic == protocol.EnrollMagic && c.session.Listener.Enrolls:
		return c.enroll
	case magic == protocol.RecallMagic:
		return c.recall
	}
	return nil
}

// serveStream passes the connection to Options.Stream, Enroll or Recall if it begins with their
// magic, and reports whether it did. A failed read is left to the request loop, which repeats it.
func (c *conn) serveStream() bool {
	f := &c.frames
	if c.flushIfOwner() != nil || f.fill(sizeLen) != nil {
		return false
	}
	magic := string(f.in[f.start : f.start+sizeLen])
	serve := c.beforeLogin(magic)
	if magic == protocol.StreamMagic && c.session.Listener.Controller {
		serve = c.stream
	}
	if serve == nil {
		return false
	}
	if c.sasl.expires != 0 {
		defer time.AfterFunc(c.sasl.expires-c.clock.now(), c.close).Stop()
	}
	s := &streamConn{Conn: c.socket, buffered: string(f.in[f.start+sizeLen : f.end])}
	if c.tls != nil {
		s.Conn = c.tls
	}
	c.handOver(serve, s)
	return true
}

// handOver calls serve with a context that also ends when the service drains.
func (c *conn) handOver(serve func(context.Context, *Session, net.Conn), s net.Conn) {
	c.unanswered.Add(1) // a stream is never idle
	// Nobody may be reading, so the deadline of Drain does not end every stream.
	ctx, cancel := context.WithCancel(c.ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		select {
		case <-c.draining:
			cancel()
		case <-ctx.Done():
		}
	})
	serve(ctx, &c.session, s)
}

// A streamConn yields the bytes that were read ahead before it reads from the connection.
type streamConn struct {
	net.Conn
	buffered string
}

func (s *streamConn) Read(b []byte) (int, error) {
	if s.buffered == "" {
		return s.Conn.Read(b)
	}
	n := copy(b, s.buffered)
	s.buffered = s.buffered[n:]
	if s.buffered == "" {
		s.buffered = "" // an empty substring would keep the bytes alive
	}
	return n, nil
}

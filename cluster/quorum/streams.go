package quorum

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/protocol"
)

// streams is raft's StreamLayer. It tracks every connection of a member, because raft does not
// close those that are in use.
type streams struct {
	local    streamAddr
	dial     func(to int32, directory protocol.UUID) (net.Conn, error)
	accepted chan net.Conn // unbuffered
	closed   chan struct{}

	mu   sync.Mutex
	open map[*stream]struct{} // guarded by mu; nil after Close
}

type streamAddr raft.ServerAddress

func (streamAddr) Network() string  { return "quorum" }
func (a streamAddr) String() string { return string(a) }

// A stream is a tracked connection.
type stream struct {
	net.Conn
	owner  *streams
	closed chan struct{}
	once   sync.Once
}

func (s *stream) Close() error {
	s.once.Do(func() {
		s.owner.mu.Lock()
		delete(s.owner.open, s)
		s.owner.mu.Unlock()
		close(s.closed)
	})
	s.SetWriteDeadline(time.Unix(1, 0)) // TLS would wait to send its close_notify alert
	return s.Conn.Close()
}

// track takes ownership of conn. It fails once the streams are closed.
func (ss *streams) track(conn net.Conn) (*stream, error) {
	s := &stream{Conn: conn, owner: ss, closed: make(chan struct{})}
	ss.mu.Lock()
	closed := ss.open == nil
	if !closed {
		ss.open[s] = struct{}{}
	}
	ss.mu.Unlock()
	if closed {
		s.Close()
		return nil, net.ErrClosed
	}
	return s, nil
}

// serve hands s to raft and blocks until it is closed or ctx is done.
func (ss *streams) serve(ctx context.Context, s *stream) {
	select {
	case ss.accepted <- s:
	case <-s.closed:
	case <-ctx.Done():
	}
	s.await(ctx)
}

// await blocks until s is closed or ctx is done.
func (s *stream) await(ctx context.Context) {
	select {
	case <-s.closed:
	case <-ctx.Done():
	}
}

func (ss *streams) Accept() (net.Conn, error) {
	select {
	case conn := <-ss.accepted:
		return conn, nil
	case <-ss.closed:
		return nil, net.ErrClosed
	}
}

func (ss *streams) Addr() net.Addr { return ss.local }

func (ss *streams) Dial(a raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	n, ok := parseAddress(a)
	if !ok {
		return nil, fmt.Errorf("%q is not the address of a voter", a)
	}
	return ss.dial(n.ID, n.directory)
}

// Close closes all connections and rejects new ones. It may be called more than once.
func (ss *streams) Close() error {
	ss.mu.Lock()
	open := ss.open
	ss.open = nil
	ss.mu.Unlock()
	if open != nil {
		close(ss.closed)
	}
	for s := range open {
		s.Close()
	}
	return nil
}

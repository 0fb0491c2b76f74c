package network

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
)

// A peer may send smallLoginBytes before it has logged in, which suffices for usual certificate
// chains and tokens. Only maxLargeLogins peers at a time may send more.
const (
	smallLoginBytes = 24 << 10
	maxLargeLogins  = 16
)

var errTooManyPending = errors.New("max.unauthenticated.connections reached")

// pendingSet bounds the number and the memory of connections that have not logged in. They use none
// of the request memory, so they cannot delay other clients.
type pendingSet struct {
	limit int
	large chan struct{} // a token for each large login; further ones wait

	mu    sync.Mutex                // guards the fields below
	byIP  map[string][]*pendingConn // oldest first
	count int
	added uint64
}

func newPendingSet(limit int) *pendingSet {
	return &pendingSet{
		limit: limit, large: make(chan struct{}, maxLargeLogins), byIP: map[string][]*pendingConn{},
	}
}

// A pendingConn is a socket whose input is metered until its login has finished.
type pendingConn struct {
	net.Conn
	set   *pendingSet
	ip    string
	seq   uint64
	ctx   context.Context
	abort context.CancelCauseFunc

	// Owned by the reader.
	read            int
	large, finished bool
}

// add admits a socket. If the set is full, it aborts the oldest login of the address that has the
// most, so a flood displaces only itself.
func (s *pendingSet) add(
	ctx context.Context, abort context.CancelCauseFunc, socket net.Conn, ip string,
) *pendingConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.added++
	s.count++
	p := &pendingConn{Conn: socket, set: s, ip: ip, seq: s.added, ctx: ctx, abort: abort}
	most := append(s.byIP[ip], p)
	s.byIP[ip] = most
	if s.count > s.limit {
		for _, list := range s.byIP {
			if len(list) > len(most) || len(list) == len(most) && list[0].seq < most[0].seq {
				most = list
			}
		}
		most[0].abort(errTooManyPending)
		s.removeLocked(most[0])
	}
	return p
}

func (s *pendingSet) removeLocked(p *pendingConn) {
	list := s.byIP[p.ip]
	if i := slices.Index(list, p); i >= 0 {
		s.count--
		if s.byIP[p.ip] = slices.Delete(list, i, i+1); len(list) == 1 {
			delete(s.byIP, p.ip)
		}
	}
}

func (p *pendingConn) Read(b []byte) (int, error) {
	if !p.finished && !p.large && p.read >= smallLoginBytes {
		select {
		case p.set.large <- struct{}{}:
			p.large = true
		case <-p.ctx.Done():
			return 0, context.Cause(p.ctx)
		}
	}
	n, err := p.Conn.Read(b)
	p.read += n
	return n, err
}

// finish ends the login, whatever its outcome.
func (p *pendingConn) finish() {
	if p.finished = true; p.large {
		<-p.set.large
	}
	p.set.mu.Lock()
	defer p.set.mu.Unlock()
	p.set.removeLocked(p)
}

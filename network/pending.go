package network

import (
	"context"
	"errors"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"oncelog/internal/loglimit"
)

const (
	// A peer may send smallLoginBytes before it has logged in, which suffices for usual certificate
	// chains and tokens. Only maxLargeLogins peers at a time may send more.
	smallLoginBytes = 24 << 10
	maxLargeLogins  = 32

	// loginGrace is how long the only login from a source is protected from eviction.
	loginGrace = time.Second
)

var (
	errLoginTimeout   = errors.New("no login within connections.max.login.ms")
	errTooManyPending = errors.New("max.unauthenticated.connections reached")
	errTooManyLarge   = errors.New("too many large logins at once")
	errEvicted        = errors.New("max.connections reached before the login was complete")
)

// pendingSet bounds the number, memory and processor time of connections that have not logged in.
// They use none of the request memory. At a limit, it aborts the oldest login of the source with
// the most logins, so a flood evicts only its own connections.
type pendingSet struct {
	computing chan struct{} // a token for each TLS handshake that is not waiting for its peer

	mu         sync.Mutex // guards the fields below
	all, large loginGroup
}

func newPendingSet(limit int) *pendingSet {
	return &pendingSet{
		computing: make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)),
		all:       loginGroup{limit: limit, bySource: map[string][]*pendingConn{}},
		large:     loginGroup{limit: maxLargeLogins, bySource: map[string][]*pendingConn{}},
	}
}

func (c *conn) source() string { return loglimit.Source(c.ip) }

// add begins the login of c. The caller must finish the result.
func (s *pendingSet) add(c *conn) *pendingConn {
	p := &pendingConn{Conn: c.socket, owner: c, source: c.source(), began: time.Now()}
	p.ctx, p.abort = context.WithCancelCause(c.ctx)
	p.deadline = time.AfterFunc(c.login.Timeout, func() { p.abort(errLoginTimeout) })
	s.mu.Lock()
	defer s.mu.Unlock()
	if others := s.all.bySource[p.source]; len(others) > 0 {
		p.sourceTokens = others[0].sourceTokens
	} else {
		p.sourceTokens = make(chan struct{}, cap(s.computing))
	}
	s.enterLocked(&s.all, p, errTooManyPending)
	return p
}

func (s *pendingSet) enterLocked(l *loginGroup, p *pendingConn, full error) {
	l.bySource[p.source] = append(l.bySource[p.source], p)
	l.count++
	if l.count > l.limit {
		victim, _ := l.victim(func(*conn) bool { return true })
		s.endLocked(victim, full)
	}
}

func (s *pendingSet) endLocked(p *pendingConn, cause error) {
	p.abort(cause)
	s.all.remove(p)
	s.large.remove(p)
}

// evict aborts the login of one eligible connection, unless loginGrace protects it. It returns when
// to try again, or 0 if none is eligible.
func (s *pendingSet) evict(eligible func(*conn) bool) (retry time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	victim, fromSource := s.all.victim(eligible)
	if victim == nil {
		return 0
	}
	if left := loginGrace - time.Since(victim.began); fromSource == 1 && left > 0 {
		return left
	}
	s.endLocked(victim, errEvicted)
	return loginGrace
}

func (s *pendingSet) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all.count
}

// A loginGroup is a bounded set of logins in progress.
type loginGroup struct {
	limit, count int
	bySource     map[string][]*pendingConn // oldest first
}

// victim returns the oldest eligible login of the source with the most, and that source's count.
func (l *loginGroup) victim(eligible func(*conn) bool) (victim *pendingConn, most int) {
	for _, list := range l.bySource {
		var oldest *pendingConn
		n := 0
		for _, p := range slices.Backward(list) {
			if eligible(p.owner) {
				oldest = p
				n++
			}
		}
		if n > most || n > 0 && n == most && oldest.began.Before(victim.began) {
			victim = oldest
			most = n
		}
	}
	return victim, most
}

func (l *loginGroup) remove(p *pendingConn) {
	list := l.bySource[p.source]
	if i := slices.Index(list, p); i >= 0 {
		l.count--
		l.bySource[p.source] = slices.Delete(list, i, i+1)
		if len(list) == 1 {
			delete(l.bySource, p.source)
		}
	}
}

// A pendingConn is a socket whose peer has not logged in. Only the connection's reader uses it
// until finish. After that it passes reads and writes through, for TLS.
type pendingConn struct {
	net.Conn
	owner        *conn
	source       string
	began        time.Time
	ctx          context.Context
	abort        context.CancelCauseFunc
	deadline     *time.Timer
	sourceTokens chan struct{} // like pendingSet.computing, but per source

	read                   int
	handshaking, computing bool
}

func (p *pendingConn) Read(b []byte) (int, error) {
	n, err := p.transfer(p.Conn.Read, b)
	p.read += n
	if p.read > smallLoginBytes && p.read-n <= smallLoginBytes && p.ctx.Err() == nil {
		s := p.owner.pending
		s.mu.Lock()
		defer s.mu.Unlock()
		s.enterLocked(&s.large, p, errTooManyLarge)
	}
	return n, err
}

func (p *pendingConn) Write(b []byte) (int, error) { return p.transfer(p.Conn.Write, b) }

// transfer reads or writes. During a TLS handshake it then acquires a CPU token. It acquires a
// token of its source first, so that one source cannot fill the shared queue.
func (p *pendingConn) transfer(f func([]byte) (int, error), b []byte) (int, error) {
	p.stopComputing()
	n, err := f(b)
	if err != nil || !p.handshaking {
		return n, err
	}
	if p.take(p.sourceTokens) {
		p.computing = p.take(p.owner.pending.computing)
		if p.computing {
			return n, nil
		}
		<-p.sourceTokens
	}
	return 0, net.ErrClosed
}

func (p *pendingConn) take(tokens chan struct{}) bool {
	select {
	case tokens <- struct{}{}:
		return true
	case <-p.ctx.Done():
		return false
	}
}

func (p *pendingConn) stopComputing() {
	if p.computing {
		p.computing = false
		<-p.owner.pending.computing
		<-p.sourceTokens
	}
}

// runHandshake calls f, which uses p, under the limit on concurrent handshakes.
func (p *pendingConn) runHandshake(f func() error) error {
	p.handshaking = true
	defer func() {
		p.handshaking = false
		p.stopComputing()
	}()
	return f()
}

// finish ends the login, whatever its outcome.
func (p *pendingConn) finish() {
	p.deadline.Stop()
	s := p.owner.pending
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endLocked(p, nil)
}

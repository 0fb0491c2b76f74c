package network

import (
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"sync"
	"time"
)

// A failed Accept, for example without free descriptors, is retried with exponential backoff.
const (
	minAcceptBackoff = 10 * time.Millisecond
	maxAcceptBackoff = time.Second
)

// A Listener is one entry of the listeners setting. Its fields must not change once it is served.
type Listener struct {
	Name       string
	Protocol   string         // security protocol, such as PLAINTEXT
	Controller bool           // listed in controller.listener.names
	Uncounted  bool           // its connections are outside Limits.MaxConnections
	Sockets    []net.Listener // at least one
	TLS        TLS            // nil means plaintext
	SASL       *SASL          // nil means no login
	KeepOpen   bool           // a client that speaks plaintext skips TLS and SASL, and is anonymous
	Enrolls    bool           // see Options.Enroll

	// Anonymous, if not nil, is the credential of the clients that KeepOpen admits.
	Anonymous Credential
	// AcceptNode takes the place of SASL if the handshake has chosen an application protocol. A
	// nil identity lets the peer only open a stream, with an empty principal.
	AcceptNode func(*tls.Conn) (*Identity, error)

	closeOnce sync.Once
}

// Addr returns the address of the first socket.
func (l *Listener) Addr() net.Addr { return l.Sockets[0].Addr() }

func (l *Listener) authenticates() bool { return l.TLS != nil || l.SASL != nil }

// Close closes the sockets. It may be called more than once.
func (l *Listener) Close() {
	l.closeOnce.Do(func() {
		for _, socket := range l.Sockets {
			socket.Close()
		}
	})
}

// accept accepts connections until the listening socket is closed.
func (s *Service) accept(l *Listener, from net.Listener) {
	backoff := minAcceptBackoff
	for {
		socket, err := from.Accept()
		if err == nil {
			backoff = minAcceptBackoff
			s.startConn(l, socket)
			continue
		}
		if errors.Is(err, net.ErrClosed) || s.isDraining() {
			return
		}
		s.logger.Error("connection not accepted", "listener", l.Name, "error", err)
		if !s.pause(s.ctx, backoff) {
			return
		}
		backoff = min(2*backoff, maxAcceptBackoff)
	}
}

// startConn serves socket or closes it. It blocks while MaxConnections are open, which leaves later
// clients in the kernel's backlog.
func (s *Service) startConn(l *Listener, socket net.Conn) {
	c := newConn(&s.shared, l, socket)
	if !s.admit(c) {
		return
	}
	err := s.conns.start(c)
	if err == nil {
		s.metrics.accepted.Inc()
		return
	}
	if errors.Is(err, errTooManyFromIP) {
		s.logger.Log(s.ctx, s.logLimiter.Level(c.ip+err.Error()), "connection refused",
			"listener", l.Name, "client", c.remote, "error", err)
		s.metrics.rejected.Inc()
	}
	c.close()
}

// SplitAddr returns the host and port of a. The port is 0 if a has none.
func SplitAddr(a net.Addr) (host string, port int32) {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.IP.String(), int32(tcp.Port)
	}
	h, p, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String(), 0
	}
	n, _ := strconv.ParseUint(p, 10, 16)
	return h, int32(n)
}

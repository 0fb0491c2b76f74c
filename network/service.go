package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"runtime/debug"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/loglimit"
	"oncelog/protocol"
)

// drainGrace is how long Drain waits for responses that are about to complete.
const drainGrace = 250 * time.Millisecond

var errStopping = errors.New("the broker is stopping")

// Options configure a [Service]. Handler and MaxRequestBytes are required.
type Options struct {
	Handler Handler

	// MaxRequestBytes is socket.request.max.bytes.
	MaxRequestBytes int64

	// MaxQueuedBytes is queued.max.request.bytes. If it is not positive, the limit is a quarter of
	// the memory available to the process.
	MaxQueuedBytes int64

	// Stream, if not nil, serves a connection to a controller listener that begins with
	// protocol.StreamMagic instead of a request. The connection closes when it returns. Reads fail
	// and the context is canceled once the service drains.
	Stream func(context.Context, *Session, net.Conn)
	// Enroll is like Stream, for protocol.EnrollMagic on a listener that Enrolls. The magic
	// precedes TLS, so the peer has not logged in.
	Enroll func(context.Context, *Session, net.Conn)
	// Recall is like Enroll, for protocol.RecallMagic on every listener.
	Recall func(context.Context, *Session, net.Conn)

	// Watch, if not nil, returns the watcher of a new connection.
	Watch func(*Session) Watcher

	Login          LoginOptions
	ConnectionRate ConnectionRate // nil means no limit

	Logger     *slog.Logger          // nil means slog.Default()
	Registerer prometheus.Registerer // nil means that metrics are not exported
}

// A Service serves the connections of any number of listeners. One goroutine calls Serve, Drain
// and Close in that order, each any number of times. The other methods are safe for concurrent use.
type Service struct {
	shared
	listeners []*Listener
	rate      ConnectionRate
	held      chan struct{} // a token for each socket that is held for its rate
	acceptors sync.WaitGroup
	cancel    context.CancelFunc
}

// shared holds what all connections of a service use. Its fields are set once.
type shared struct {
	handler         Handler
	stream, enroll  func(context.Context, *Session, net.Conn)
	recall          func(context.Context, *Session, net.Conn)
	watch           func(*Session) Watcher
	conns           *connSet
	maxRequestBytes int64
	memory          *memoryPool // bytes of all requests
	admission       *memoryPool // bytes of admitted large requests
	scheduler       *scheduler
	clock           clock
	metrics         metrics
	logger          *slog.Logger
	logLimiter      LogLimiter
	login           LoginOptions
	pending         *pendingSet
	loginLimiter    loglimit.Limiter
	ctx             context.Context // canceled by Close
	draining        chan struct{}   // closed by Drain
}

// New returns a service without listeners and without connection limits.
func New(o Options) *Service {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Service{cancel: cancel, shared: shared{
		handler:         o.Handler,
		stream:          o.Stream,
		enroll:          o.Enroll,
		recall:          o.Recall,
		watch:           o.Watch,
		maxRequestBytes: o.MaxRequestBytes,
		memory:          newMemoryPool(requestMemory(o.MaxQueuedBytes, o.MaxRequestBytes)),
		admission:       newMemoryPool(maxAdmittedBytes),
		scheduler:       newScheduler(ctx.Done()),
		clock:           newClock(),
		logger:          cmp.Or(o.Logger, slog.Default()),
		login:           o.Login,
		pending:         newPendingSet(o.Login.MaxPending),
		loginLimiter:    loglimit.Limiter{Window: time.Minute},
		ctx:             ctx,
		draining:        make(chan struct{}),
	}}
	s.conns = newConnSet()
	s.rate = o.ConnectionRate
	s.held = make(chan struct{}, maxHeld)
	s.memory.reclaim = s.conns.closeStalled
	s.metrics = newMetrics(o.Registerer, s.conns, s.pending, s.memory)
	return s
}

// SetLimits replaces the connection limits. Open connections beyond a new count stay open.
func (s *Service) SetLimits(l Limits) { s.conns.setLimits(l) }

// Serve starts to accept connections and returns.
func (s *Service) Serve(listeners []*Listener) {
	s.listeners = append(s.listeners, listeners...)
	for _, l := range listeners {
		if l.authenticates() {
			s.metrics.logins.WithLabelValues(l.Name, "failure") // lets a rate see the first one
		}
		for _, socket := range l.Sockets {
			s.acceptors.Go(func() { s.accept(l, socket) })
		}
	}
}

// Drain closes the listeners and stops reading requests. Each connection closes after its last
// response. Drain waits briefly for that; the caller then ends whatever handlers still wait for.
func (s *Service) Drain(ctx context.Context) {
	for _, l := range s.listeners {
		l.Close()
	}
	if s.isDraining() {
		return
	}
	close(s.draining)
	s.conns.drain()
	ctx, cancel := context.WithTimeout(ctx, drainGrace)
	defer cancel()
	s.conns.awaitEmpty(ctx)
}

// Close waits for the remaining responses until ctx is done, then closes all connections. It
// returns when no handler runs for a connection.
func (s *Service) Close(ctx context.Context) {
	s.conns.awaitEmpty(ctx)
	s.cancel()
	s.conns.closeAll()
	s.acceptors.Wait()
}

// Disconnect closes the open connections, except those of controller listeners. It does not wait
// for their handlers.
func (s *Service) Disconnect() {
	for _, c := range s.conns.all() {
		if !c.session.Listener.Controller {
			c.close()
		}
	}
}

// Stats is a snapshot of a service's state.
type Stats struct {
	Connections  int
	Requests     int   // decoded, and without a response so far
	RequestBytes int64 // counted against MaxQueuedBytes
	Limits       Limits
}

// Stats returns the current state.
func (s *Service) Stats() Stats {
	stats := s.conns.stats()
	stats.RequestBytes = s.memory.inUse()
	return stats
}

// Call serves req without a connection, as if it had arrived on l.
func (s *Service) Call(
	ctx context.Context, l *Listener, req kmsg.Request,
) (resp kmsg.Response, err error) {
	return s.call(ctx, &Session{Listener: l, Principal: anonymous, inProcess: true}, "oncelog", req)
}

// CallAs is like Call, but for a client that was authenticated elsewhere. Its request is not
// trusted.
func (s *Service) CallAs(
	ctx context.Context, l *Listener, principal string, from netip.Addr, clientID string,
	req kmsg.Request,
) (kmsg.Response, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	session := &Session{Listener: l, Principal: principal, IP: from, caller: ctx}
	if from.IsValid() {
		session.RemoteAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
	}
	return s.call(ctx, session, clientID, req)
}

func (s *Service) call(
	ctx context.Context, session *Session, clientID string, req kmsg.Request,
) (resp kmsg.Response, err error) {
	key := req.Key()
	version := req.GetVersion()
	name := kmsg.NameForKey(req.Key())
	r := &Request{
		Header: protocol.RequestHeader{
			Key: key, Version: version, ClientID: clientID, HasClientID: true,
		},
		Body:     req,
		Session:  session,
		Received: time.Now(),
		shared:   &s.shared,
	}
	if route, err := s.handler.Route(r.Session, key, version); err != nil || route.Response != nil {
		return nil, fmt.Errorf("%s v%d is not served", name, version)
	}
	defer func() {
		if value := recover(); value != nil {
			s.logPanic(r, value)
			resp = nil
			err = fmt.Errorf("%s: panic: %v", name, value)
		}
	}()
	p := s.handler.Handle(r)
	if p.wait != nil {
		p.response = p.wait(ctx)
	}
	switch response := p.response.(type) {
	case nil:
		return nil, cmp.Or(ctx.Err(), fmt.Errorf("%s has no response", name))
	case StreamedResponse:
		defer response.Release()
		body, err := AppendBody(nil, response)
		if err != nil {
			return nil, err
		}
		decoded := req.ResponseKind()
		return decoded, decoded.ReadFrom(body)
	default:
		return response, nil
	}
}

func (s *shared) isDraining() bool {
	select {
	case <-s.draining:
		return true
	default:
		return false
	}
}

// pause sleeps for d and returns true, unless ctx is done or the service drains first.
func (s *shared) pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-s.draining:
	}
	return false
}

func (s *shared) logPanic(r *Request, value any) {
	s.metrics.panics.Inc()
	s.logger.Error("request handler panicked", "api", kmsg.NameForKey(r.Header.Key),
		"version", r.Header.Version, "panic", value, "stack", string(debug.Stack()))
}

package network

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const (
	// maxPipelined is the capacity of a connection's queue. The reader blocks while the queue is
	// full. Clients typically pipeline five requests.
	maxPipelined = 64

	// maxParkedBytes is the memory that a connection's waiting requests may keep under memory
	// pressure.
	maxParkedBytes = 1 << 20
)

// errDisconnect reports that the broker closes a connection deliberately.
var errDisconnect = errors.New("connection closed by the broker")

// errStopReading ends a connection after the responses to its earlier requests.
var errStopReading = errors.New("no further requests are read")

// conn is one connection. Its reader is the goroutine that calls run. The first request that has to
// wait starts its writer.
type conn struct {
	*shared
	socket  net.Conn
	raw     syscall.RawConn // nil unless socket is TCP
	session Session
	watcher Watcher
	remote  string
	ip      string
	ctx     context.Context // canceled when the connection ends
	cancel  context.CancelFunc

	uncounted bool // guarded by connSet.mu; see connSet.start

	// Owned by the reader.
	current    *Session // for new requests: &session, or its copy after a re-authentication
	frames     frameReader
	queue      chan exchange // nil until the writer starts
	writerDone chan struct{}
	pipelining int // see Request.CanSyncInline
	syncs      syncStreak
	yield      yieldPolicy
	tls        *batchingConn // nil on a plaintext connection
	sasl       saslSession
	failed     bool          // a failed login has been counted
	silence    *silenceWatch // nil unless the latest request has asked for it
	preAuth    *pendingConn  // nil after the login, or if none is required

	// out is owned by the reader while inflight is zero, and by the writer otherwise.
	out FrameWriter

	intendedUntil time.Time // end of the last wait that the client asked for; owned by the writer

	credential atomic.Pointer[Credential] // nil unless the login has one

	inflight   atomic.Int32 // exchanges queued or held by the writer
	unanswered atomic.Int32 // requests decoded, and without a response so far
	lastActive atomic.Int64 // clock time of the last transfer, or of the start of a write
	mutedUntil atomic.Int64 // clock time before which no request is read
}

// exchange is a request and its outcome.
type exchange struct {
	request *Request
	frame   frame
	pending Pending
}

func newConn(s *shared, l *Listener, socket net.Conn) *conn {
	c := &conn{shared: s, socket: socket, remote: socket.RemoteAddr().String()}
	c.session = Session{
		Listener: l, LocalAddr: socket.LocalAddr(), RemoteAddr: socket.RemoteAddr(),
		Accepted: time.Now(),
	}
	c.ip, _ = SplitAddr(socket.RemoteAddr())
	c.session.IP, _ = netip.ParseAddr(c.ip)
	c.session.Principal = anonymous
	c.current = &c.session
	c.watcher = noWatcher{}
	if s.watch != nil {
		c.watcher = s.watch(&c.session)
	}
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	c.frames = frameReader{
		conn:      socket,
		memory:    s.memory,
		maxBytes:  s.maxRequestBytes,
		clock:     s.clock,
		onRead:    c.noteRead,
		admission: admissionSlot{pool: s.admission},
		first:     true,
	}
	c.out = FrameWriter{socket: socket, onWrite: c.noteWritten}
	if tcp, ok := socket.(*net.TCPConn); ok {
		c.raw, _ = tcp.SyscallConn() // nil on error, which disables sendfile
		c.out.raw = c.raw
	}
	c.lastActive.Store(int64(c.clock.now()))
	return c
}

// run serves the connection and closes it.
func (c *conn) run() {
	in := newBuffer(readBufferSize)
	defer in.free()
	c.frames.in = in.b[:readBufferSize]
	err := c.readLoop()
	c.endSilence()
	if err != errDisconnect {
		c.flushIfOwner()
	}
	if err != nil && err != errStopReading {
		c.cancel()
		c.logClose(err)
	}
	if c.queue != nil {
		close(c.queue)
		<-c.writerDone
	}
	if c.tls != nil {
		c.tls.CloseWrite()
	}
	c.close()
	c.watcher.Closed()
}

func (c *conn) close() {
	c.cancel()
	c.socket.Close()
}

func (c *conn) logClose(err error) {
	if _, ok := errors.AsType[*protocolError](err); !ok {
		c.logger.Debug("connection ended", "client", c.remote, "reason", err)
		return
	}
	c.metrics.protocolErrors.Inc()
	c.watcher.Unreadable(err.Error())
	c.logger.Log(c.shared.ctx, c.logLimiter.Level(c.ip+err.Error()), "connection closed",
		"listener", c.session.Listener.Name, "client", c.remote, "reason", err.Error())
}

// readLoop serves requests until the connection fails or the service drains. In the second case it
// returns nil, and queued requests still get their responses.
func (c *conn) readLoop() (err error) {
	defer func() {
		if value := recover(); value != nil {
			c.metrics.panics.Inc()
			c.logger.Error("connection panicked",
				"client", c.remote, "panic", value, "stack", string(debug.Stack()))
			err = errDisconnect
		}
	}()
	defer c.frames.admission.release()
	if c.preAuth != nil && (c.authenticate() != nil || c.conns.countAfterLogin(c) != nil) {
		return errStopReading
	}
	l := c.session.Listener
	if (l.Controller || l.Enrolls || !l.authenticates()) && c.serveStream() {
		return errStopReading
	}
	for {
		if !c.frames.buffered() && c.inflight.Load() == 0 && !c.out.empty() {
			c.scheduler.beforeWrite(&c.yield, time.Duration(c.lastActive.Load()))
			if err := c.out.flush(); err != nil {
				return err
			}
		}
		if c.isDraining() {
			return nil
		}
		fr, err := c.nextFrame()
		if errors.Is(err, os.ErrDeadlineExceeded) && c.isDraining() {
			return nil
		}
		if err != nil {
			return err
		}
		if err := c.serve(fr); err != nil {
			return err
		}
		c.frames.admission.release()
	}
}

// serve takes one frame through the stages, until its response is encoded or queued.
func (c *conn) serve(fr frame) error {
	c.endSilence()
	r := c.newRequest(len(fr.bytes()))
	if c.raw != nil {
		c.scheduler.noteRequest(r.Received.Sub(c.clock.start))
	}
	x := exchange{request: r, frame: fr}
	route, body, err := c.route(r, fr.bytes())
	if err == nil && route.Response == nil {
		err = c.decode(&x, route, body)
	}
	if err == nil && c.sasl.expires != 0 {
		if c.startsReauthentication(r) {
			c.frames.free(x.frame)
			return c.reauthenticate(r)
		}
		err = c.checkExpiry()
	}
	if err == nil && route.MayBlock {
		err = c.flushIfOwner()
	}
	if err != nil {
		c.frames.free(x.frame)
		return err
	}
	c.unanswered.Add(1)
	if route.Response != nil {
		r.Header.Version = route.Response.GetVersion()
		x.pending = Respond(route.Response)
	} else {
		c.handle(&x)
	}
	if x.pending.duplex != nil {
		return c.serveDuplex(x)
	}
	err = c.respond(&x)
	if err == nil && x.pending.disconnect {
		return errStopReading
	}
	return err
}

func (c *conn) newRequest(size int) *Request {
	return &Request{
		Session: c.current, Size: size, Received: time.Now(), shared: c.shared, conn: c,
	}
}

// route parses the request header. It returns the handler's route and the undecoded body.
func (c *conn) route(r *Request, frame []byte) (Route, []byte, error) {
	header, body, err := protocol.ParseRequestHeader(frame)
	if err != nil {
		return Route{}, nil, protocolErrorf("unreadable request header: %v", err)
	}
	r.Header = header
	route, err := c.handler.Route(r.Session, header.Key, header.Version)
	if err != nil {
		return Route{}, nil, protocolErrorf("%v", err)
	}
	return route, body, nil
}

func (c *conn) decode(x *exchange, route Route, body []byte) (err error) {
	if !route.ZeroCopy {
		if err := c.frames.chargeDecoding(c.ctx, &x.frame); err != nil {
			return err
		}
	}
	h := x.request.Header
	x.request.Body, err = protocol.ParseRequest(h, body)
	if err != nil {
		return protocolErrorf("unreadable %s v%d: %v", kmsg.NameForKey(h.Key), h.Version, err)
	}
	return nil
}

func (c *conn) handle(x *exchange) {
	defer c.recoverHandler(x)
	c.watcher.Began(x.request)
	x.pending = c.handler.Handle(x.request)
}

func (c *conn) await(x *exchange) {
	defer c.recoverHandler(x)
	x.pending = Pending{response: x.pending.wait(c.ctx), disconnect: x.pending.disconnect}
}

// recoverHandler turns a panic into an error response, after which the connection closes.
func (c *conn) recoverHandler(x *exchange) {
	if value := recover(); value != nil {
		c.logPanic(x.request, value)
		x.pending = Pending{response: c.handler.InternalError(x.request), disconnect: true}
	}
}

// respond encodes the response if it is ready and next in order. Otherwise it queues x.
func (c *conn) respond(x *exchange) error {
	if c.inflight.Load() == 0 && x.pending.wait == nil {
		return c.encode(x)
	}
	if err := c.flushIfOwner(); err != nil {
		c.release(x)
		return err
	}
	if c.queue == nil {
		c.queue = make(chan exchange, maxPipelined)
		c.writerDone = make(chan struct{})
		go c.writeLoop()
	}
	if x.pending.freeFrame {
		c.frames.free(x.frame)
		x.frame = frame{}
	}
	x.request.timing = timing{queued: true, handled: time.Since(x.request.Received)}
	c.inflight.Add(1)
	select {
	case c.queue <- *x:
		return nil
	case <-c.ctx.Done():
		c.inflight.Add(-1)
		c.release(x)
		return errDisconnect
	}
}

// flushIfOwner writes the responses that the reader has buffered. Only the reader may call it.
func (c *conn) flushIfOwner() error {
	if c.inflight.Load() > 0 {
		return nil
	}
	return c.out.flush()
}

// writeLoop is the writer. It completes the queued exchanges in order.
func (c *conn) writeLoop() {
	defer close(c.writerDone)
	for x := range c.queue {
		if err := c.complete(&x); err != nil {
			c.close() // also stops the reader
		}
		c.inflight.Add(-1)
	}
}

// complete waits for the response of x and encodes it. It flushes unless more are queued.
func (c *conn) complete(x *exchange) error {
	err := c.ctx.Err()
	waits := x.pending.wait != nil
	if err == nil && waits {
		err = c.out.flush()
	}
	c.noteDequeued(x.request)
	if err == nil && waits {
		c.await(x)
		c.noteAwaited(x.request)
		err = c.ctx.Err()
	}
	if err != nil {
		c.release(x)
		return err
	}
	if err := c.encode(x); err != nil || len(c.queue) > 0 {
		return err
	}
	return c.out.flush()
}

// encode passes the response of x to c.out and releases x.
func (c *conn) encode(x *exchange) (err error) {
	defer c.release(x)
	defer func() {
		if value := recover(); value != nil {
			c.logPanic(x.request, value)
			err = errDisconnect
		}
	}()
	if x.pending.response != nil {
		x.request.response = x.pending.response
	}
	c.watcher.Completed(x.request)
	c.handler.Completed(x.request)
	if x.pending.response != nil {
		if err := c.out.writeResponse(&x.request.Header, x.pending.response); err != nil {
			return err
		}
	}
	if x.pending.disconnect {
		c.out.flush()
		return errDisconnect
	}
	return nil
}

func (c *conn) release(x *exchange) {
	c.unanswered.Add(-1)
	if streamed, ok := x.pending.response.(StreamedResponse); ok {
		streamed.Release()
	}
	c.frames.free(x.frame)
}

func (c *conn) noteRead(n int) {
	c.lastActive.Store(int64(c.clock.now()))
	c.metrics.bytesRead.Add(float64(n))
}

func (c *conn) noteWritten(n int) {
	c.lastActive.Store(int64(c.clock.now()))
	if n > 0 {
		c.metrics.bytesWritten.Add(float64(n))
		c.watcher.Wrote(n)
	}
}

func (c *conn) sinceActive() time.Duration {
	return c.clock.now() - time.Duration(c.lastActive.Load())
}

// idleTime returns how long the peer has been idle. A peer that waits for a response or is muted
// is not idle, but one that does not read its response is.
func (c *conn) idleTime() time.Duration {
	if c.unanswered.Load() > 0 && !c.out.writing.Load() {
		return 0
	}
	sinceMuted := c.clock.now() - time.Duration(c.mutedUntil.Load())
	return max(0, min(c.sinceActive(), sinceMuted))
}

// stalled reports whether the connection has pinned request memory for stallTimeout without
// progress, because its peer stopped sending, stopped reading, or waits on a large request.
func (c *conn) stalled() bool {
	held := c.frames.held.Load()
	if held == 0 || c.frames.waiting.Load() || c.sinceActive() < stallTimeout {
		return false
	}
	return c.frames.readingSince.Load() > 0 || c.out.writing.Load() || held >= maxParkedBytes
}

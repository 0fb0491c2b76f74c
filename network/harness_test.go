package network

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"oncelog/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// halfConn is an unbuffered in-memory connection whose two directions close separately.
type halfConn struct {
	net.Conn // incoming
	outgoing net.Conn
	remote   net.Addr
}

func (c halfConn) Write(b []byte) (int, error) { return c.outgoing.Write(b) }
func (c halfConn) RemoteAddr() net.Addr        { return c.remote }
func (c halfConn) Close() error {
	return errors.Join(c.Conn.Close(), c.outgoing.Close())
}

// memListener turns a nil connection into a temporary failure of Accept.
type memListener struct{ *testenv.Listener }

func newMemListener() memListener { return memListener{testenv.NewListener("")} }

func (l memListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if c == nil && err == nil {
		return nil, syscall.EMFILE
	}
	return c, err
}

// harness is a service with a scripted handler. Its requests are Produce requests whose
// transactional id names the action; see Handle.
type harness struct {
	*Service
	t        *testing.T
	listener memListener
	gate     chan struct{} // closed by the test to complete waits
	stream   StreamedResponse
	handled  atomic.Int32
	logs     chan string
}

// run calls test in a synctest bubble. Afterwards no connection, request or memory may remain.
func run(t *testing.T, memory int64, test func(*testing.T, *harness)) {
	synctest.Test(t, func(t *testing.T) { test(t, newHarness(t, memory)) })
}

func newHarness(t *testing.T, memory int64, more ...net.Listener) *harness {
	h := &harness{
		t: t, listener: newMemListener(), gate: make(chan struct{}),
		logs: make(chan string, 100),
	}
	h.Service = New(Options{
		Handler: h, MaxRequestBytes: memory, MaxQueuedBytes: memory,
		Logger: slog.New(slog.NewTextHandler(h, nil)),
		Login: LoginOptions{
			Timeout: loginTimeout, FailureDelay: failureDelay, MaxPending: maxPending,
		},
	})
	h.Serve([]*Listener{{Name: "TEST", Sockets: append(more, h.listener)}})
	t.Cleanup(func() {
		if !h.isDraining() {
			h.Drain(t.Context())
		}
		h.Close(t.Context())
		if s := h.Stats(); s.Connections != 0 || s.RequestBytes != 0 || h.admission.inUse() != 0 {
			t.Errorf("after Close: %+v, %d bytes admitted", s, h.admission.inUse())
		}
	})
	return h
}

// The versions of the test requests select their routes.
const (
	plainVersion = 3 + iota
	blockingVersion
	cannedVersion
	unservedVersion
)

func (h *harness) Route(_ *Session, _, version int16) (Route, error) {
	switch version {
	case cannedVersion:
		return Route{Response: &kmsg.ProduceResponse{Version: 0}}, nil
	case unservedVersion:
		return Route{}, errors.New("no such route")
	}
	return Route{ZeroCopy: true, MayBlock: version == blockingVersion}, nil
}

func (h *harness) Handle(r *Request) Pending {
	h.handled.Add(1)
	resp := r.Body.ResponseKind()
	wait := func(ctx context.Context) kmsg.Response {
		select {
		case <-h.gate:
		case <-ctx.Done():
		}
		return resp
	}
	switch *r.Body.(*kmsg.ProduceRequest).TransactionID {
	case "wait":
		return Await(wait)
	case "poll":
		return LongPoll(func(context.Context) kmsg.Response {
			<-r.Draining()
			return resp
		})
	case "announce and block":
		r.WillBlock()
		fallthrough
	case "block":
		return Respond(wait(r.Context()))
	case "close if silent":
		calls := 0
		r.CloseIfSilent(time.Second, func() bool {
			calls++
			return calls == 3
		})
	case "mute":
		r.Mute(time.Minute)
		r.Mute(time.Second)
	case "mute later":
		return Await(wait).Then(func(kmsg.Response) kmsg.Response {
			r.Mute(time.Minute)
			return resp
		})
	case "tell token later":
		return Await(wait).Then(func(kmsg.Response) kmsg.Response {
			h.logs <- fmt.Sprint("token ", r.Session.DelegationToken)
			return resp
		})
	case "stream":
		return Respond(h.stream)
	case "silent":
		return Pending{}
	case "disconnect":
		return Disconnect()
	case "panic":
		panic("broken")
	case "panic later":
		return Await(func(context.Context) kmsg.Response { panic("broken") })
	}
	return Respond(resp)
}

func (h *harness) InternalError(r *Request) kmsg.Response { return r.Body.ResponseKind() }
func (h *harness) Completed(*Request)                     {}

func (h *harness) Write(line []byte) (int, error) {
	h.logs <- string(line)
	return len(line), nil
}

// wantLog checks that exactly one line was logged, and that it contains text.
func (h *harness) wantLog(text string) {
	h.t.Helper()
	synctest.Wait()
	if len(h.logs) != 1 {
		h.t.Fatalf("%d lines logged, want one with %q", len(h.logs), text)
	}
	if line := <-h.logs; !strings.Contains(line, text) {
		h.t.Errorf("logged %q, want %q", line, text)
	}
}

func (h *harness) wantHandled(n int32) {
	h.t.Helper()
	synctest.Wait()
	if got := h.handled.Load(); got != n {
		h.t.Fatalf("%d requests handled, want %d", got, n)
	}
}

// peer is the client side of a connection. Its correlation ids count from 1.
type peer struct {
	halfConn
	t    *testing.T
	last int32
}

func (h *harness) dial() *peer { return h.dialFrom("192.0.2.1") }

func (h *harness) dialFrom(ip string) *peer { return h.dialTo(h.listener, ip) }

func (h *harness) dialTo(l memListener, ip string) *peer {
	requestsIn, requestsOut := net.Pipe()
	responsesIn, responsesOut := net.Pipe()
	l.Offer(halfConn{requestsIn, responsesOut, &net.TCPAddr{IP: net.ParseIP(ip)}})
	synctest.Wait()
	p := &peer{halfConn: halfConn{Conn: responsesIn, outgoing: requestsOut}, t: h.t}
	h.t.Cleanup(func() { p.Close() })
	return p
}

func request(version int16, action string, size int) kmsg.Request {
	partitions := []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, size)}}
	return &kmsg.ProduceRequest{
		Version: version, TransactionID: &action,
		Topics: []kmsg.ProduceRequestTopic{{Partitions: partitions}},
	}
}

// frame returns the next request, with size bytes of payload.
func (p *peer) frame(version int16, action string, size int) []byte {
	p.last++
	return kmsg.NewRequestFormatter().AppendRequest(nil, request(version, action, size), p.last)
}

// send writes one request per action, in a single write.
func (p *peer) send(actions ...string) {
	var b []byte
	for _, action := range actions {
		b = append(b, p.frame(plainVersion, action, 0)...)
	}
	p.sendBytes(b)
}

// sendBytes returns when the service has read as much of b as it will.
func (p *peer) sendBytes(b []byte) {
	go p.Write(b)
	synctest.Wait()
}

// want reads the responses with the given correlation ids and returns the last body.
func (p *peer) want(ids ...int32) (body []byte) {
	p.t.Helper()
	p.SetReadDeadline(time.Now().Add(time.Hour))
	for _, id := range ids {
		var header struct{ Size, ID int32 }
		if err := binary.Read(p, binary.BigEndian, &header); err != nil || header.ID != id {
			p.t.Fatalf("response %d, error %v; want response %d", header.ID, err, id)
		}
		body = make([]byte, header.Size-4)
		if _, err := io.ReadFull(p, body); err != nil {
			p.t.Fatal(err)
		}
	}
	return body
}

func (p *peer) wantSilence() {
	p.t.Helper()
	p.wantReadError(os.ErrDeadlineExceeded)
}
func (p *peer) wantClosed() {
	p.t.Helper()
	p.wantReadError(io.EOF)
}

func (p *peer) wantReadError(want error) {
	p.t.Helper()
	p.SetReadDeadline(time.Now().Add(time.Millisecond))
	if _, err := p.Read(make([]byte, 1)); !errors.Is(err, want) {
		p.t.Fatalf("read returned %v, want %v", err, want)
	}
}

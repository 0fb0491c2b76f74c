package network

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// anonymous is the principal of a client that has not authenticated.
const anonymous = "User:ANONYMOUS"

// A Session describes the client of one connection.
type Session struct {
	Listener *Listener

	// LocalAddr and RemoteAddr are nil for a request from [Service.Call]. One from
	// [Service.CallAs] has at most RemoteAddr, with port 0.
	LocalAddr, RemoteAddr net.Addr
	IP                    netip.Addr // of the client; zero if it has none
	Accepted              time.Time  // zero without a connection

	// Principal is the client's identity, such as "User:alice". Waits read these fields too, so
	// they must not change after the first login. A re-authentication creates a new Session for
	// later requests.
	Principal       string
	Mechanism       string // of SASL, if any
	DelegationToken bool   // the client logged in with a delegation token
	Forwarder       string // the principal that has forwarded the request, if any

	inProcess, forwarded bool
	caller               context.Context // of [Service.CallAs]; otherwise nil

	// SoftwareName and SoftwareVersion are empty until the client sends them in ApiVersions
	// (KIP-511). Only Route and Handle may access them.
	SoftwareName, SoftwareVersion string
	// Referred is when the client was first redirected to another node. Only Handle may access it.
	Referred time.Time
}

// InProcess reports whether the request comes from [Service.Call], which makes it trusted.
func (s *Session) InProcess() bool { return s.inProcess }

// Relayed reports whether the request comes from [Service.CallAs].
func (s *Session) Relayed() bool { return s.caller != nil }

// A Request is one decoded request. The byte slices in Body alias a pooled buffer and are valid
// until the response has been encoded.
type Request struct {
	Header   protocol.RequestHeader
	Body     kmsg.Request
	Session  *Session
	Size     int       // of the frame without its length; 0 for a request from [Service.Call]
	Received time.Time // when the last byte was read

	shared *shared
	conn   *conn // nil for a request from Service.Call

	timing   timing
	response kmsg.Response
}

// Forwarded returns the request that r carries for a client of another node (KIP-590). It has no
// connection. A client without a principal is that node itself, which makes the request trusted.
func (r *Request) Forwarded(h protocol.RequestHeader, body kmsg.Request, client Session) *Request {
	client.Listener = r.Session.Listener
	client.inProcess = client.Principal == ""
	client.LocalAddr = r.Session.LocalAddr
	client.RemoteAddr = r.Session.RemoteAddr
	client.forwarded = true
	client.Forwarder = r.Session.Principal
	return &Request{
		Header: h, Body: body, Session: &client,
		Size: r.Size, Received: r.Received, shared: r.shared,
	}
}

// IsForwarded reports whether the request comes from [Request.Forwarded].
func (s *Session) IsForwarded() bool { return s.forwarded }

// Context returns a context that is canceled when the client disconnects or the service closes.
func (r *Request) Context() context.Context {
	if r.conn != nil {
		return r.conn.ctx
	}
	if r.Session.caller != nil {
		return r.Session.caller
	}
	return r.shared.ctx
}

// Draining returns a channel that is closed when the service stops reading requests.
func (r *Request) Draining() <-chan struct{} { return r.shared.draining }

// WillBlock writes the buffered responses to earlier requests. Handle calls it before it blocks,
// unless the request's route has MayBlock set.
func (r *Request) WillBlock() error {
	if r.conn == nil {
		return nil
	}
	return r.conn.flushIfOwner()
}

// pipeliningRequests is the number of requests for which a client that pipelined once is assumed to
// keep pipelining.
const pipeliningRequests = 256

// CanSyncInline reports whether Handle may call fsync itself instead of waiting for a group commit.
// That is the case if the client appears to send one request at a time and no other connection
// needs fsyncs.
func (r *Request) CanSyncInline() bool {
	c := r.conn
	if c == nil {
		return false
	}
	if c.pipelining > 0 {
		c.pipelining--
		return false
	}
	return c.scheduler.canSyncInline(c.syncs) && c.inflight.Load() == 0 && c.out.empty() &&
		!c.frames.buffered()
}

// NoteBlocked records that the request depends on an fsync. Only Handle may call it. inline reports
// whether Handle ran the fsync itself.
func (r *Request) NoteBlocked(inline bool) {
	c := r.conn
	if c == nil {
		return
	}
	c.scheduler.noteBlocked(&c.syncs)
	// A request that arrived during the fsync could have shared it.
	if inline && hasUnreadBytes(c.raw) {
		c.pipelining = pipeliningRequests
	}
}

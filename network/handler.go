package network

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A Handler supplies the responses. Its methods are called concurrently.
type Handler interface {
	// Route returns how to serve a request, before its body is decoded. An error is logged as the
	// peer's fault and closes the connection.
	Route(s *Session, key, version int16) (Route, error)

	// Handle runs the ordered phase of a request. It must do everything that later requests of the
	// connection may depend on before it returns, because its wait runs only after all earlier
	// responses.
	Handle(r *Request) Pending

	// InternalError returns the response, or nil, for a request whose handler panicked.
	InternalError(r *Request) kmsg.Response

	// Completed is called before the response to r is written to a connection. It must not use
	// the byte slices in r.Body.
	Completed(r *Request)
}

// A Route describes how one version of an API is served.
type Route struct {
	// MayBlock means that Handle can block, so buffered responses are written before it runs.
	MayBlock bool

	// ZeroCopy means that the decoded request mostly aliases its frame, so no memory is reserved
	// for decoding.
	ZeroCopy bool

	// Response, if not nil, is sent at its own version. The request is neither decoded nor handled.
	Response kmsg.Response
}

// Pending is the outcome of [Handler.Handle]: a response, or a function that waits for one. The
// zero value sends no response, as for a Produce with acks=0.
type Pending struct {
	response   kmsg.Response
	wait       func(context.Context) kmsg.Response
	freeFrame  bool // wait does not use the request's bytes
	disconnect bool // close the connection after the response, if any
	duplex     *Duplex
}

// Respond returns a Pending whose response is ready.
func Respond(resp kmsg.Response) Pending { return Pending{response: resp} }

// Await returns a Pending whose response, if any, comes from wait. The connection's writer calls
// wait after it has written all earlier responses. If the connection closes, wait is skipped or its
// context is canceled.
func Await(wait func(context.Context) kmsg.Response) Pending { return Pending{wait: wait} }

// LongPoll is like [Await], but frees the request's memory first. wait must not use the byte
// slices of the request, and should return when [Request.Draining] is closed.
func LongPoll(wait func(context.Context) kmsg.Response) Pending {
	return Pending{wait: wait, freeFrame: true}
}

// Disconnect returns a Pending that closes the connection. It reports the failure of a request that
// has no response.
func Disconnect() Pending { return Pending{disconnect: true} }

// Then returns a Pending whose response is f of p's response, which may be nil. If p does not wait,
// f runs before Then returns. Otherwise it runs after the wait, unless that is skipped.
func (p Pending) Then(f func(kmsg.Response) kmsg.Response) Pending {
	if wait := p.wait; wait != nil {
		p.wait = func(ctx context.Context) kmsg.Response { return f(wait(ctx)) }
	} else {
		p.response = f(p.response)
	}
	return p
}

// ThenDisconnect returns a Pending that closes the connection after p's response, if any. No later
// request of the connection is handled.
func (p Pending) ThenDisconnect() Pending {
	p.disconnect = true
	return p
}

// A StreamedResponse is a response that is partly in files, so it encodes itself.
type StreamedResponse interface {
	kmsg.Response

	// WriteBody calls w.Begin and then writes the body. An error closes the connection.
	WriteBody(w *FrameWriter) error

	// Release frees the response's resources. It is called once, even if WriteBody is not.
	Release()
}

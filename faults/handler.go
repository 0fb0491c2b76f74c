package faults

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
)

// Wrap returns a handler that applies the rules in front of next. A nil injector returns next.
func (in *Injector) Wrap(next network.Handler) network.Handler {
	if in == nil {
		return next
	}
	return handler{next, in}
}

type handler struct {
	network.Handler
	in *Injector
}

// An injection is the application of one fault to one request.
type injection struct {
	*Fault
	r         *network.Request
	next      func(*network.Request) network.Pending
	selector  selector
	hit, rest kmsg.Request // the parts of the request that match and that do not; rest may be nil
}

func (h handler) Handle(r *network.Request) network.Pending {
	n := h.in.attached()
	if n == nil {
		return h.Handler.Handle(r)
	}
	if p, ok := n.serveStep(r); ok {
		return p
	}
	if !n.fromClient(r) {
		return h.Handler.Handle(r)
	}
	s, refusal := h.in.match(n.Controller.Image(), r)
	switch {
	case refusal != nil:
		return network.Respond(refusal)
	case s == nil:
		return h.Handler.Handle(r)
	}
	s.next = h.Handler.Handle
	if r.WillBlock() != nil {
		s.countHit()
		return network.Disconnect()
	}
	if s.Rule.After {
		return s.after()
	}
	return s.before()
}

// match returns the injection for the first rule that matches r, or a response to send instead.
func (in *Injector) match(image *cluster.Image, r *network.Request) (*injection, kmsg.Response) {
	in.mu.Lock()
	defer in.mu.Unlock()
	c := in.connectionLocked(r)
	if refusal := c.refuseMoved(r.Body, image); refusal != nil {
		return nil, refusal
	}
	req := c.withShareSession(r.Body)
	for _, f := range in.rules {
		if !f.armedLocked(r) {
			continue
		}
		if refusal := endFetchSession(&f.Rule, req); refusal != nil {
			return nil, refusal
		}
		s := &injection{Fault: f, r: r, selector: newSelector(f.Rule.subject(), req, image)}
		s.hit, s.rest = s.selector.splitRequest(withAllTopics(req, image))
		if s.hit != nil {
			f.taken++
			return s, nil
		}
	}
	return nil, nil
}

// before applies the fault before the request is handled, or instead of handling it.
func (s *injection) before() network.Pending {
	s.countHit()
	s.pause()
	switch {
	case s.Rule.Cut:
		return network.Disconnect()
	case s.Rule.Error == nil:
		return s.next(s.r)
	}
	refusal, replace := s.refusal()
	p := network.Pending{}
	if rest := s.remainder(replace); rest != nil {
		s.r.Body = rest
		p = s.next(s.r)
	}
	return s.answer(p, refusal, replace)
}

// after lets the request take effect, and applies the fault to its response.
func (s *injection) after() network.Pending {
	var refusal kmsg.Response
	var replace bool
	if s.Rule.Error != nil {
		refusal, replace = s.refusal() // now, because the handler may modify the request
	}
	countHit := sync.OnceFunc(s.countHit)
	p := s.next(s.r)
	stop := context.AfterFunc(s.r.Context(), countHit) // a closed connection skips the wait
	p = p.Then(func(resp kmsg.Response) kmsg.Response {
		stop()
		countHit()
		s.pause()
		if s.Rule.Cut {
			release(resp)
			return nil
		}
		return resp
	})
	switch {
	case s.Rule.Cut:
		return p.ThenDisconnect()
	case refusal != nil:
		return s.answer(p, refusal, replace)
	}
	return p
}

// refusal returns the error response for the matching entries, and whether it replaces the whole
// response.
func (s *injection) refusal() (resp kmsg.Response, replace bool) {
	resp, confined := refuse(s.hit, s.Rule.Error.Code, s.Rule.Topic != "")
	switch s.hit.(type) {
	case *kmsg.MetadataRequest, *kmsg.ShareFetchRequest, *kmsg.ShareAcknowledgeRequest:
		return resp, !confined // the rest of the response counts, even without other topics
	case *kmsg.FetchRequest:
		return resp, !confined || s.rest == nil
	}
	return resp, s.rest == nil || s.Rule.Topic != "" && !confined
}

// answer replaces the matching entries of p's response with the refusal.
func (s *injection) answer(p network.Pending, refusal kmsg.Response, replace bool) network.Pending {
	switch req := s.hit.(type) {
	case *kmsg.ProduceRequest:
		if req.Acks == 0 {
			return p.ThenDisconnect() // as for any error without a response
		}
	case *kmsg.ApiVersionsRequest:
		if s.Rule.Error.Code == kerr.UnsupportedVersion.Code {
			s.r.Header.Version = 0 // KIP-511
		}
	}
	outer := s.selector.within(subject{}, structOf(s.hit))
	return p.Then(func(resp kmsg.Response) kmsg.Response {
		if replace || resp == nil {
			release(resp)
			return refusal
		}
		resp = decoded(resp, s.hit)
		if resp == nil {
			return refusal
		}
		if metadata, ok := resp.(*kmsg.MetadataResponse); ok && s.rest == nil {
			metadata.Topics = nil
		} else {
			s.selector.dropEntries(outer, resp)
		}
		merge(structOf(resp), structOf(refusal))
		return resp
	})
}

// pause waits for the rule's delay. Like a slow broker, it blocks the whole connection.
func (s *injection) pause() {
	if s.Rule.Delay == 0 {
		return
	}
	select {
	case <-time.After(s.Rule.Delay):
	case <-s.removed:
	case <-s.r.Context().Done():
	case <-s.r.Draining():
	}
}

func release(resp kmsg.Response) {
	if streamed, ok := resp.(network.StreamedResponse); ok {
		streamed.Release()
	}
}

// decoded returns the response to req as kmsg's struct, or nil if its files cannot be read.
func decoded(resp kmsg.Response, req kmsg.Request) kmsg.Response {
	streamed, ok := resp.(network.StreamedResponse)
	if !ok {
		return resp
	}
	defer streamed.Release()
	body, err := network.AppendBody(nil, streamed)
	resp = req.ResponseKind()
	if err != nil || resp.ReadFrom(body) != nil {
		return nil
	}
	return resp
}

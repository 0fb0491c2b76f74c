package network

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Phases divide the time from the arrival of a request to its response.
type Phases struct {
	Handler time.Duration // decoding and Handle
	Queue   time.Duration // behind the earlier responses of the connection
	Wait    time.Duration // in the wait of its Pending

	// Intended is the part of Queue and Wait that the client requested, as with a long poll, in
	// this request or in an earlier one on the connection.
	Intended time.Duration
}

// timing records the phases of a queued request, as offsets from its arrival. It stays zero for a
// request that the reader answers, which therefore reads no clock.
type timing struct {
	queued                      bool
	handled, dequeued, intended time.Duration
}

// Phases splits took, the total duration of r, into its phases. Only Completed may call it.
func (r *Request) Phases(took time.Duration) Phases {
	t := r.timing
	if !t.queued {
		return Phases{Handler: took}
	}
	return Phases{t.handled, t.dequeued - t.handled, took - t.dequeued, t.intended}
}

// Response returns the response to r, or nil if it has none. Only Completed may call it.
func (r *Request) Response() kmsg.Response { return r.response }

// noteDequeued ends the queue phase of r. Only the writer may call it.
func (c *conn) noteDequeued(r *Request) {
	t := &r.timing
	t.dequeued = time.Since(r.Received)
	if !c.intendedUntil.IsZero() {
		t.intended = max(c.intendedUntil.Sub(r.Received)-t.handled, 0)
	}
}

// noteAwaited records how much of the wait of r was intended. Only the writer may call it.
func (c *conn) noteAwaited(r *Request) {
	var limit time.Duration
	switch req := r.Body.(type) {
	case *kmsg.FetchRequest:
		limit = time.Duration(req.MaxWaitMillis) * time.Millisecond
	case *kmsg.ShareFetchRequest:
		limit = time.Duration(req.MaxWaitMillis) * time.Millisecond
	case *kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest: // These requests wait for other members.
		limit = time.Since(r.Received)
	}
	t := &r.timing
	if limit > 0 {
		waited := min(time.Since(r.Received)-t.dequeued, limit)
		t.intended += waited
		c.intendedUntil = r.Received.Add(t.dequeued + waited)
	}
}

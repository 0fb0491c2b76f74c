package network

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A Watcher observes the events of one connection. Its methods must not block or retain a request.
type Watcher interface {
	// The reader calls these. Closed is the last.
	LoggedIn(s *Session)
	LoginFailed(reason string)
	Unreadable(reason string) // the connection closes because the peer broke the protocol
	Began(r *Request)         // before Handler.Handle
	Closed()

	// Any goroutine may call these.
	Completed(r *Request) // as Handler.Completed
	Wrote(bytes int)
	Muted(r *Request, d time.Duration)
	Denied(r *Request, op kmsg.ACLOperation, of kmsg.ACLResourceType, name string)
}

// NoteDenied reports an authorization failure to the watcher of r's connection, if any.
func (r *Request) NoteDenied(op kmsg.ACLOperation, of kmsg.ACLResourceType, name string) {
	if r.conn != nil {
		r.conn.watcher.Denied(r, op, of, name)
	}
}

// NoteUnsent sets the result of [Request.Response] for a request that gets no response.
func (r *Request) NoteUnsent(resp kmsg.Response) { r.response = resp }

type noWatcher struct{}

func (noWatcher) LoggedIn(*Session)                                                {}
func (noWatcher) LoginFailed(string)                                               {}
func (noWatcher) Unreadable(string)                                                {}
func (noWatcher) Began(*Request)                                                   {}
func (noWatcher) Closed()                                                          {}
func (noWatcher) Completed(*Request)                                               {}
func (noWatcher) Wrote(int)                                                        {}
func (noWatcher) Muted(*Request, time.Duration)                                    {}
func (noWatcher) Denied(*Request, kmsg.ACLOperation, kmsg.ACLResourceType, string) {}

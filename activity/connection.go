package activity

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security"
)

// Limits for one connection, and for one disconnected client.
const (
	maxNameBytes  = 255
	maxTopics     = 256
	maxPartitions = 2048
	maxNames      = 16 // groups, and transactional ids
	maxProblems   = 32
	maxAdvertised = 16
)

// A connection records the activity of one client connection. It implements network.Watcher.
type connection struct {
	tracker  *Tracker
	session  *network.Session // only the addresses and the listener are read, which never change
	since    time.Time
	listed   bool // the connection is in tracker.open; owned by the reader
	bytesOut atomic.Int64

	mu               sync.Mutex // guards the fields below
	principal, id    string
	library, version string
	last             time.Time
	bytesIn          int64
	apis             []apiUse
	advertised       []address
	groups, txns     []report.NameUse
	problems         []report.Problem
	incomplete       bool

	topics   map[string]*topicUse
	recent   *topicUse // the topic that was used last, or nil
	slots    int       // the sum of len(topicUse.partitions)
	swept    time.Time // when unused topics were last dropped
	recentID [16]byte  // of recent, or zero
}

type apiUse struct {
	key, version int16
	count        int64
	last         time.Time
}

type address struct {
	host string
	port int32
}

// clip truncates a name. The result does not keep a longer string alive.
func clip(name string) string {
	if len(name) > maxNameBytes {
		return strings.Clone(name[:maxNameBytes])
	}
	return name
}

// list registers the connection with the tracker. A port probe sends nothing, so it is never
// listed.
func (c *connection) list() {
	if !c.listed {
		c.listed = true
		c.tracker.add(c)
	}
}

func (c *connection) LoggedIn(s *network.Session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.principal = s.Principal
}

func (c *connection) LoginFailed(reason string) { c.refused(report.LoginFailed, reason) }

func (c *connection) Unreadable(reason string) { c.refused(report.Unreadable, reason) }

func (c *connection) refused(kind report.ProblemKind, reason string) {
	defer c.list()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = time.Now()
	c.problem(report.Cause{Kind: kind}, c.last).Message = clip(reason)
}

func (c *connection) Began(r *network.Request) {
	defer c.list()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = r.Received
	c.bytesIn += int64(r.Size)
	if id := r.Header.ClientID; id[:min(len(id), maxNameBytes)] != c.id {
		c.id = clip(id)
	}
	c.countAPI(r)
	group, txn := namesIn(r.Body)
	c.useName(&c.groups, group, r)
	c.useName(&c.txns, txn, r)
	c.noteRequest(r)
}

// countAPI counts a request. It moves that API to the front, because it is likely to be used next.
func (c *connection) countAPI(r *network.Request) {
	i := slices.IndexFunc(c.apis, func(a apiUse) bool { return a.key == r.Header.Key })
	if i < 0 {
		i = len(c.apis)
		c.apis = append(c.apis, apiUse{key: r.Header.Key})
	}
	c.apis[0], c.apis[i] = c.apis[i], c.apis[0]
	a := &c.apis[0]
	a.version = r.Header.Version
	a.count++
	a.last = r.Received
}

func (c *connection) useName(list *[]report.NameUse, name string, r *network.Request) {
	if name == "" {
		return
	}
	name = clip(name)
	i := slices.IndexFunc(*list, func(n report.NameUse) bool { return n.Name == name })
	sought := r.Header.Key == kmsg.FindCoordinator.Int16() && (i < 0 || (*list)[i].Sought)
	if i < 0 {
		c.incomplete = c.incomplete || len(*list) == maxNames && !sought
		i = place(list, maxNames, func(n *report.NameUse) time.Time { return n.Last })
	}
	(*list)[i] = report.NameUse{Name: name, Last: r.Received, Sought: sought}
}

// place returns the index for a new element: the end of the list or, if the list is full, the index
// of the oldest element.
func place[T any](list *[]T, limit int, last func(*T) time.Time) (oldest int) {
	if len(*list) < limit {
		*list = append(*list, *new(T))
		return len(*list) - 1
	}
	for i := range *list {
		if last(&(*list)[i]).Before(last(&(*list)[oldest])) {
			oldest = i
		}
	}
	return oldest
}

// problem counts an occurrence and returns its entry, so that the caller can add details. The
// caller must hold mu.
func (c *connection) problem(cause report.Cause, now time.Time) *report.Problem {
	cause.Topic = clip(cause.Topic)
	cause.Group = clip(cause.Group)
	cause.TransactionalID = clip(cause.TransactionalID)
	i := slices.IndexFunc(c.problems, func(p report.Problem) bool { return p.Cause == cause })
	if i < 0 {
		i = place(&c.problems, maxProblems, func(p *report.Problem) time.Time { return p.Last })
		c.problems[i] = report.Problem{Cause: cause, First: now}
	}
	p := &c.problems[i]
	p.Count++
	p.Last = now
	return p
}

func (c *connection) Completed(r *network.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteResponse(r)
}

func (c *connection) Wrote(bytes int) { c.bytesOut.Add(int64(bytes)) }

func (c *connection) Muted(r *network.Request, d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cause := report.Cause{Kind: report.Throttled, API: kmsg.NameForKey(r.Header.Key)}
	c.problem(cause, r.Received).Millis = d.Milliseconds()
}

func (c *connection) Denied(
	r *network.Request, op kmsg.ACLOperation, of kmsg.ACLResourceType, name string,
) {
	cause := denial(of, name)
	cause.API = kmsg.NameForKey(r.Header.Key)
	cause.Operation = security.OperationName(op)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.problem(cause, r.Received)
}

func (c *connection) Closed() {
	if !c.listed {
		return
	}
	gone := c.snapshot(true)
	gone.Open = 0
	gone.Closed = 1
	if gone.OnlyAsked() {
		gone.MetadataOnly = 1
	}
	c.tracker.remove(c, gone)
}

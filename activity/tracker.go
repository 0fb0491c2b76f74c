package activity

import (
	"container/list"
	"maps"
	"slices"
	"sync"
	"time"

	"oncelog/network"
	"oncelog/protocol/report"
)

const (
	// retention is how long problems and disconnected clients are kept.
	retention = time.Hour
	// maxClosedBytes bounds the estimated memory of the disconnected clients.
	maxClosedBytes = 8 << 20
)

// A Tracker holds the records of a node's connections. It is safe for concurrent use.
type Tracker struct {
	topicName func(name string, id [16]byte) string

	mu     sync.Mutex // guards the fields below
	open   map[*connection]struct{}
	closed list.List                // of *closedClient, oldest first
	byKey  map[string]*list.Element // of closed
	bytes  int                      // of closed
}

// A closedClient is the merged record of a client's closed connections. It is immutable.
type closedClient struct {
	report.Client
	at    time.Time
	bytes int
}

// New returns a tracker. topicName looks up a topic by name or, if the name is empty, by id. It
// returns "" for an unknown topic, and must not block.
func New(topicName func(name string, id [16]byte) string) *Tracker {
	return &Tracker{
		topicName: topicName, open: map[*connection]struct{}{}, byKey: map[string]*list.Element{},
	}
}

// Watch returns the watcher for a new connection.
func (t *Tracker) Watch(s *network.Session) network.Watcher {
	c := &connection{tracker: t, session: s, since: time.Now()}
	if s.Listener.TLS == nil && s.Listener.SASL == nil {
		c.principal = s.Principal
	}
	return c
}

func (t *Tracker) add(c *connection) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[c] = struct{}{}
}

// remove replaces a connection with its last snapshot.
func (t *Tracker) remove(c *connection, last report.Client) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.open, c)
	t.expireLocked(now)
	parts := []report.Client{last}
	if e := t.byKey[last.Key]; e != nil {
		parts = append(parts, t.forgetLocked(e).Client)
	}
	d := &closedClient{Client: report.Merge(parts...), at: now}
	trim(&d.Client, maxTopics)
	d.bytes = size(&d.Client)
	t.byKey[d.Key] = t.closed.PushBack(d)
	for t.bytes += d.bytes; t.bytes > maxClosedBytes; {
		t.forgetLocked(t.closed.Front())
	}
}

func (t *Tracker) expireLocked(now time.Time) {
	for t.closed.Len() > 0 && now.Sub(t.closed.Front().Value.(*closedClient).at) > retention {
		t.forgetLocked(t.closed.Front())
	}
}

func (t *Tracker) forgetLocked(e *list.Element) *closedClient {
	d := t.closed.Remove(e).(*closedClient)
	delete(t.byKey, d.Key)
	t.bytes -= d.bytes
	return d
}

// parts returns the open connections and the disconnected clients by key.
func (t *Tracker) parts(now time.Time, withPartitions bool) map[string][]report.Client {
	t.mu.Lock()
	t.expireLocked(now)
	open := slices.Collect(maps.Keys(t.open))
	closed := make([]*closedClient, 0, t.closed.Len())
	for e := t.closed.Front(); e != nil; e = e.Next() {
		closed = append(closed, e.Value.(*closedClient))
	}
	t.mu.Unlock()

	parts := make(map[string][]report.Client, len(closed))
	for _, d := range closed {
		part := d.Client
		if !withPartitions {
			part.Partitions = nil
		}
		parts[d.Key] = append(parts[d.Key], part)
	}
	for _, c := range open {
		part := c.snapshot(withPartitions)
		parts[part.Key] = append(parts[part.Key], part)
	}
	return parts
}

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
	// memory is how long problems and departed clients are remembered.
	memory = time.Hour
	// maxDepartedBytes bounds the departed clients, as size counts them.
	maxDepartedBytes = 8 << 20
)

// A Tracker holds the records of a node's connections. It is safe for concurrent use.
type Tracker struct {
	topicName func(name string, id [16]byte) string

	mu       sync.Mutex // guards the fields below
	open     map[*connection]struct{}
	departed list.List                // of *departure, the oldest first
	byKey    map[string]*list.Element // of departed
	bytes    int                      // of departed
}

// A departure is the sum of a client's closed connections. It is immutable.
type departure struct {
	report.Client
	at    time.Time
	bytes int
}

// New returns a tracker. topicName returns the name of the topic with a name or, if that is empty,
// with an id. It returns "" if there is none, and must not block.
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
	d := &departure{Client: report.Merge(parts...), at: now}
	trim(&d.Client, maxTopics)
	d.bytes = size(&d.Client)
	t.byKey[d.Key] = t.departed.PushBack(d)
	for t.bytes += d.bytes; t.bytes > maxDepartedBytes; {
		t.forgetLocked(t.departed.Front())
	}
}

func (t *Tracker) expireLocked(now time.Time) {
	for t.departed.Len() > 0 && now.Sub(t.departed.Front().Value.(*departure).at) > memory {
		t.forgetLocked(t.departed.Front())
	}
}

func (t *Tracker) forgetLocked(e *list.Element) *departure {
	d := t.departed.Remove(e).(*departure)
	delete(t.byKey, d.Key)
	t.bytes -= d.bytes
	return d
}

// parts returns the open connections and the departed clients by key.
func (t *Tracker) parts(now time.Time, withPartitions bool) map[string][]report.Client {
	t.mu.Lock()
	t.expireLocked(now)
	open := slices.Collect(maps.Keys(t.open))
	departed := make([]*departure, 0, t.departed.Len())
	for e := t.departed.Front(); e != nil; e = e.Next() {
		departed = append(departed, e.Value.(*departure))
	}
	t.mu.Unlock()

	parts := make(map[string][]report.Client, len(departed))
	for _, d := range departed {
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

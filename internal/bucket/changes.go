package bucket

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"oncelog/protocol"
)

// A snapshotChange turns one snapshot into the next. It omits what stays the same.
type snapshotChange struct {
	Moment
	Metadata      []byte            `json:"metadata,omitempty"`
	Defaults      map[string]string `json:"defaults,omitempty"`
	Topics        []*Topic          `json:"topics,omitempty"`
	DeletedTopics []protocol.UUID   `json:"deletedTopics,omitempty"`
	Logs          []LogChange       `json:"logs,omitempty"`
	DeletedLogs   []LogID           `json:"deletedLogs,omitempty"`
}

// A LogChange turns one state of a log into the next.
type LogChange struct {
	Bounds
	Dropped []int64 `json:"dropped,omitempty"` // the bases of pieces
	Added   []Piece `json:"added,omitempty"`
}

// DiffLog returns the change from old, which may be nil, and reports whether there is any.
func DiffLog(old, next *Log) (c LogChange, differs bool) {
	if old == next {
		return c, false
	}
	c.Bounds = next.Bounds
	var before []Piece
	if old != nil {
		before = old.Pieces
	}
	for _, p := range next.Pieces {
		for len(before) > 0 && before[0].Base <= p.Base && !before[0].is(&p) {
			c.Dropped = append(c.Dropped, before[0].Base)
			before = before[1:]
		}
		if len(before) > 0 && before[0].is(&p) {
			before = before[1:]
		} else {
			c.Added = append(c.Added, p)
		}
	}
	for _, p := range before {
		c.Dropped = append(c.Dropped, p.Base)
	}
	return c, old == nil || old.Bounds != c.Bounds || len(c.Dropped)+len(c.Added) > 0
}

func (p *Piece) is(other *Piece) bool { return p.Key == other.Key && p.At == other.At }

// Apply returns the log after the change. old may be nil.
func (c *LogChange) Apply(old *Log) *Log {
	l := &Log{Bounds: c.Bounds}
	if old != nil {
		l.Pieces = slices.DeleteFunc(slices.Clone(old.Pieces), func(p Piece) bool {
			_, dropped := slices.BinarySearch(c.Dropped, p.Base)
			return dropped
		})
	}
	l.Pieces = append(l.Pieces, c.Added...)
	slices.SortFunc(l.Pieces, func(a, b Piece) int { return cmp.Compare(a.Base, b.Base) })
	return l
}

// diff returns the change from old, which may be nil.
func diff(old, next *Snapshot) *snapshotChange {
	old = cmp.Or(old, new(Snapshot))
	c := &snapshotChange{Moment: next.Moment}
	if !bytes.Equal(old.Metadata, next.Metadata) {
		c.Metadata = next.Metadata
	}
	if !maps.Equal(old.Defaults, next.Defaults) {
		c.Defaults = next.Defaults
	}
	for id, t := range next.Topics {
		was := old.Topics[id]
		if was == nil || was.Partitions != t.Partitions || was.LeaderEpoch != t.LeaderEpoch ||
			was.Replicas != t.Replicas || !maps.Equal(was.Configs, t.Configs) {
			c.Topics = append(c.Topics, t)
		}
	}
	for id := range old.Topics {
		if next.Topics[id] == nil {
			c.DeletedTopics = append(c.DeletedTopics, id)
		}
	}
	for id, l := range next.Logs {
		if change, differs := DiffLog(old.Logs[id], l); differs {
			c.Logs = append(c.Logs, change)
		}
	}
	for id := range old.Logs {
		if next.Logs[id] == nil {
			c.DeletedLogs = append(c.DeletedLogs, id)
		}
	}
	c.sort()
	return c
}

func (c *snapshotChange) sort() {
	byID := func(a, b protocol.UUID) int { return bytes.Compare(a[:], b[:]) }
	slices.SortFunc(c.Topics, func(a, b *Topic) int { return byID(a.ID, b.ID) })
	slices.SortFunc(c.DeletedTopics, byID)
	slices.SortFunc(c.Logs, func(a, b LogChange) int { return a.Compare(b.LogID) })
	slices.SortFunc(c.DeletedLogs, LogID.Compare)
}

// weight estimates the size of c, which may be nil, in entries. It is 0 if only the moment changes.
func (c *snapshotChange) weight() int {
	if c == nil {
		return 0
	}
	const entryBytes = 200
	n := (len(c.Metadata)+entryBytes-1)/entryBytes + len(c.Defaults) + len(c.Topics) +
		len(c.DeletedTopics) + len(c.Logs) + len(c.DeletedLogs)
	for i := range c.Logs {
		n += len(c.Logs[i].Added)
	}
	return n
}

// Differs reports whether other describes anything but another moment.
func (s *Snapshot) Differs(other *Snapshot) bool { return diff(s, other).weight() > 0 }

// clone returns a snapshot that can be changed. s may be nil.
func (s *Snapshot) clone() *Snapshot {
	if s == nil {
		return &Snapshot{Topics: map[protocol.UUID]*Topic{}, Logs: map[LogID]*Log{}}
	}
	c := *s
	c.Topics = maps.Clone(s.Topics)
	c.Logs = maps.Clone(s.Logs)
	return &c
}

// applied returns s after the changes, of which any may be nil.
func (s *Snapshot) applied(changes []*snapshotChange) *Snapshot {
	next := s
	for _, c := range changes {
		if c == nil {
			continue
		}
		if next == s {
			next = s.clone()
		}
		next.apply(c)
	}
	return next
}

func (s *Snapshot) apply(c *snapshotChange) {
	s.Moment = c.Moment
	if c.Metadata != nil {
		s.Metadata = c.Metadata
	}
	if c.Defaults != nil {
		s.Defaults = c.Defaults
	}
	for _, id := range c.DeletedTopics {
		delete(s.Topics, id)
	}
	for _, t := range c.Topics {
		if t != nil {
			s.Topics[t.ID] = t
		}
	}
	for _, id := range c.DeletedLogs {
		delete(s.Logs, id)
	}
	for i := range c.Logs {
		l := &c.Logs[i]
		s.Logs[l.LogID] = l.Apply(s.Logs[l.LogID])
	}
}

package fetch

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A session is the cached partition list of one client.
type session struct {
	// Immutable.
	id         int32
	principal  string
	privileged bool  // belongs to a follower
	replica    int32 // the follower's ID, if privileged
	topicIDs   bool
	created    time.Time

	// Guarded by the shard's mu.
	lastUsed  time.Time
	size      int  // partition count at the last use
	evictable bool // older than sessionIdle at the last use

	mu         sync.Mutex // guards the fields below
	epoch      int32      // expected in the next request
	partitions map[sessionKey]*sessionPartition
	forgotten  int              // deletions from partitions since it was allocated
	head       sessionPartition // sentinel of a ring, in read order
	subscription
}

// A sessionKey identifies a partition by topic name or by topic ID.
type sessionKey struct {
	topic string
	id    [16]byte
	index int32
}

// A sessionPartition is the cached state of a partition. The session's mu guards it.
type sessionPartition struct {
	Target
	hw, start  int64             // as last sent; -1 initially, and hw also after an error
	next, prev *sessionPartition // nil while it is not in the ring
	session    *session          // immutable
	readAt     int32             // the session epoch of the last response with an entry for it
	notified   bool              // Changed was called since the last request
	forgotten  bool
}

// advance applies an incremental request and copies the partitions in the ring to resp. It returns
// the new number of partitions in the session.
func (s *session) advance(resp *Response, req *kmsg.FetchRequest) (size int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if req.SessionEpoch != s.epoch {
		return 0, kerr.InvalidFetchSessionEpoch
	}
	if s.topicIDs != (req.Version >= 13) {
		return 0, kerr.FetchSessionTopicIDError
	}
	s.epoch++
	if s.epoch <= 0 {
		s.epoch = 1
	}
	for _, e := range appendTargets(resp.Entries[:0], req) {
		s.put(e.Target)
	}
	for i := range req.ForgottenTopics {
		t := &req.ForgottenTopics[i]
		for _, index := range t.Partitions {
			s.forget(s.key(t.Topic, t.TopicID, index))
		}
	}
	if s.forgotten > len(s.partitions) { // a map never shrinks, and the limit counts only entries
		s.partitions = maps.Collect(maps.All(s.partitions))
		s.forgotten = 0
	}
	resp.Entries = resp.Entries[:0]
	if !s.privileged {
		resp.Entries = slices.Grow(resp.Entries, len(s.partitions))
	}
	for p := s.head.next; p != &s.head; p = p.next {
		p.notified = false
		resp.Entries = append(resp.Entries, s.entry(p))
	}
	s.begin(resp)
	return len(s.partitions), nil
}

// entry returns the entry that reads p for the latest request.
func (s *session) entry(p *sessionPartition) Entry {
	p.readAt = s.epoch
	return Entry{Target: p.Target, cached: p, Leader: -1, LeaderEpoch: -1}
}

func (s *session) key(topic string, id [16]byte, index int32) sessionKey {
	if s.topicIDs {
		return sessionKey{id: id, index: index}
	}
	return sessionKey{topic: topic, index: index}
}

// put appends a partition, or updates it in place.
func (s *session) put(t Target) *sessionPartition {
	key := s.key(t.Topic, t.TopicID, t.Partition)
	if p := s.partitions[key]; p != nil {
		if t.Topic == "" {
			t.Topic = p.Topic
		}
		if s.privileged && t.Offset == p.Offset {
			p.hw = -1 // the follower's role has changed, so it may have discarded the last response
		}
		p.Target = t
		s.activate(p)
		return p
	}
	p := &sessionPartition{Target: t, hw: -1, start: -1, session: s}
	s.partitions[key] = p
	s.pushBack(p)
	return p
}

func (s *session) pushBack(p *sessionPartition) {
	p.prev = s.head.prev
	p.next = &s.head
	p.prev.next = p
	p.next.prev = p
}

func (p *sessionPartition) unlink() {
	p.prev.next = p.next
	p.next.prev = p.prev
	p.prev = nil
	p.next = nil
}

func (s *session) forget(key sessionKey) {
	if p := s.partitions[key]; p != nil {
		delete(s.partitions, key)
		s.forgotten++
		p.forgotten = true
		if p.next != nil {
			p.unlink()
		}
	}
}

// changedBy reports whether e has anything that the client has not received.
func (p *sessionPartition) changedBy(e *Entry) bool {
	return e.Result.Slice.Len > 0 || e.ErrorCode != 0 || e.Result.Diverging != nil ||
		e.Redirected || e.Result.HW != p.hw || e.Result.LogStart != p.start
}

// omitUnchanged omits the partitions that UpdateSession would omit.
func (resp *Response) omitUnchanged() {
	if resp.session == nil || resp.full {
		return
	}
	resp.session.mu.Lock()
	defer resp.session.mu.Unlock()
	for i := range resp.Entries {
		e := &resp.Entries[i]
		e.omit = !e.cached.forgotten && !e.cached.changedBy(e)
	}
}

// UpdateSession stores the results in the session, if any, and omits unchanged partitions from an
// incremental response. Partitions with records move to the back, so that the others do not starve.
func (resp *Response) UpdateSession() {
	s := resp.session
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	latest := s.epoch == resp.epoch
	if latest && s.privileged {
		s.open = false
		s.pollTimer = resp.pollTimer
	}
	for i := range resp.Entries {
		e := &resp.Entries[i]
		p := e.cached
		if p.forgotten {
			continue // removed by a later request
		}
		p.Topic = e.Topic // the topic ID may have been resolved
		e.omit = !resp.full && !p.changedBy(e)
		if e.ErrorCode != 0 || e.Result.Diverging != nil { // the client ignores the offsets
			p.hw = -1
			continue
		}
		p.hw = e.Result.HW
		p.start = e.Result.LogStart
		switch {
		case p.next == nil: // a later request has settled it
		case e.Settled && !p.notified && latest && s.privileged:
			p.unlink()
		case e.Result.Slice.Len > 0 && !resp.full:
			p.unlink()
			s.pushBack(p)
		}
	}
}

package replication

import (
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
	"oncelog/protocol"
)

// fetchVersion is the version of Fetch between brokers.
const fetchVersion = 17

// minBackoff is the delay before the first retry.
const minBackoff = 2 * time.Millisecond

// A backoff spaces the retries of one operation.
type backoff struct {
	since  time.Time // of the first consecutive failure; zero if there is none
	logged bool
}

// fail records a failure and returns the delay before the next attempt. The delay is a quarter of
// the time spent failing, which bounds how late a recovery is noticed. report is true once, when
// the delay reaches limit.
func (b *backoff) fail(now time.Time, limit time.Duration) (delay time.Duration, report bool) {
	if b.since.IsZero() {
		b.since = now
	}
	delay = now.Sub(b.since) / 4
	report = !b.logged && delay >= limit
	b.logged = b.logged || report
	return max(minBackoff, min(delay, limit)), report
}

// partitionKey identifies a partition in a fetch.
type partitionKey struct {
	topic [16]byte
	index int32
}

func keyOf(p *partition.Partition) partitionKey { return partitionKey{p.TopicID(), p.Index()} }

// A slot is a partition in a fetcher.
type slot struct {
	key        partitionKey
	assignment *assignment // nil if the partition only remains to be forgotten
	follower   *partition.Follower
	sent       partition.Position
	listed     bool      // the leader's session has the partition
	fresh      bool      // the leader has not seen it since its assignment or last failure
	dirty      bool      // the entry is in session.dirty
	retryAt    time.Time // zero unless it is backing off
	backoff    backoff

	next int64 // the offset at which a stream continues
	// subscribing is set until a stream answers the request with the correlation id subscribedBy.
	subscribing  bool
	subscribedBy int32
}

// A session is a fetcher's set of partitions and what the leader knows of it (KIP-227). The cost of
// an incremental request depends only on the number of changed partitions.
type session struct {
	id, epoch int32 // epoch is 0 if the next request is a full one
	slots     map[partitionKey]*slot
	dirty     []*slot // to be updated or forgotten by the next request
	waiting   []*slot // backing off
	nextRetry time.Time
	assigned  int  // slots with an assignment
	listed    int  // slots in the leader's session
	streams   bool // the leader keeps them in a stream instead
}

func (s *session) markDirty(x *slot) {
	if !x.dirty {
		x.dirty = true
		s.dirty = append(s.dirty, x)
	}
}

// add adds a partition, or replaces its assignment.
func (s *session) add(a *assignment) {
	key := keyOf(a.p)
	x := s.slots[key]
	if x == nil {
		x = &slot{key: key}
		s.slots[key] = x
	}
	if x.assignment == nil {
		s.assigned++
	}
	x.assignment = a
	x.follower = partition.NewFollower(a.p, a.epoch)
	x.fresh = true
	x.retryAt = time.Time{}
	x.backoff = backoff{}
	s.markDirty(x)
}

// remove removes a partition if it still has this assignment.
func (s *session) remove(a *assignment) {
	if x := s.slots[keyOf(a.p)]; x != nil && x.assignment == a {
		s.assigned--
		x.assignment = nil
		x.follower = nil
		x.retryAt = time.Time{}
		s.markDirty(x)
	}
}

// suspend takes a partition out of the session until retryAt. Otherwise its error would end every
// long poll.
func (s *session) suspend(x *slot, retryAt time.Time) {
	if len(s.waiting) == 0 || retryAt.Before(s.nextRetry) {
		s.nextRetry = retryAt
	}
	x.retryAt = retryAt
	s.waiting = append(s.waiting, x)
	s.markDirty(x)
}

// resume puts back the partitions whose backoff has ended.
func (s *session) resume(now time.Time) {
	if len(s.waiting) == 0 || now.Before(s.nextRetry) {
		return
	}
	s.nextRetry = time.Time{}
	s.waiting = slices.DeleteFunc(s.waiting, func(x *slot) bool {
		if x.retryAt.After(now) {
			if s.nextRetry.IsZero() || x.retryAt.Before(s.nextRetry) {
				s.nextRetry = x.retryAt
			}
			return false
		}
		if !x.retryAt.IsZero() {
			x.retryAt = time.Time{}
			x.fresh = true
			s.markDirty(x)
		}
		return true
	})
}

// reset makes the next request a full one. It keeps the ID, so that the leader drops that session.
func (s *session) reset() {
	s.epoch = 0
	s.listed = 0
	s.streams = false
	for _, x := range s.slots {
		x.listed = false
		x.subscribing = false
		s.markDirty(x)
	}
}

// advance records the session ID of a successful response. It is 0 if the leader keeps no session.
func (s *session) advance(id int32) {
	if id == protocol.StreamSession {
		s.id = 0
		s.streams = true
		return
	}
	s.id = id
	if id == 0 {
		s.reset()
		return
	}
	s.epoch = s.epoch%math.MaxInt32 + 1
}

// list puts the changes into req, whose correlation id is id, and reports whether a partition is
// fresh. position is called for each partition to fetch. It may suspend it and return false.
func (s *session) list(
	req *kmsg.FetchRequest, id, maxBytes int32, position func(*slot) (partition.Position, bool),
) (fresh bool) {
	req.SessionID = s.id
	req.SessionEpoch = s.epoch
	req.Topics = req.Topics[:0]
	req.ForgottenTopics = req.ForgottenTopics[:0]
	for _, x := range s.dirty {
		at := partition.Position{}
		ok := x.assignment != nil && x.retryAt.IsZero()
		if ok {
			at, ok = position(x)
		}
		// Append would take a hole for compaction, so a stream must continue at the log end.
		x.dirty = false
		x.fresh = x.fresh || ok && s.streams && at.End != x.next
		switch {
		case !ok:
			s.forget(req, x)
		case s.streams && x.listed && !x.fresh:
			if at != x.sent {
				x.sent = at
				appendPartition(req, x, protocol.StreamAck)
			}
		case x.fresh || !x.listed || at != x.sent:
			x.subscribing = s.streams
			x.subscribedBy = id
			x.next = at.End
			if !x.listed {
				s.listed++
			}
			fresh = fresh || x.fresh
			x.sent = at
			x.listed = true
			x.fresh = false
			appendPartition(req, x, maxBytes)
		}
	}
	s.dirty = s.dirty[:0]
	return fresh
}

func (s *session) forget(req *kmsg.FetchRequest, x *slot) {
	if x.assignment == nil {
		delete(s.slots, x.key)
	}
	if !x.listed {
		return
	}
	x.listed = false
	s.listed--
	n := len(req.ForgottenTopics)
	if n == 0 || req.ForgottenTopics[n-1].TopicID != x.key.topic {
		req.ForgottenTopics = append(req.ForgottenTopics,
			kmsg.FetchRequestForgottenTopic{TopicID: x.key.topic})
		n++
	}
	t := &req.ForgottenTopics[n-1]
	t.Partitions = append(t.Partitions, x.key.index)
}

func appendPartition(req *kmsg.FetchRequest, x *slot, maxBytes int32) {
	n := len(req.Topics)
	if n == 0 || req.Topics[n-1].TopicID != x.key.topic {
		req.Topics = slices.Grow(req.Topics, 1)[:n+1] // reuses the entry's list of partitions
		req.Topics[n].TopicID = x.key.topic
		req.Topics[n].Partitions = req.Topics[n].Partitions[:0]
		n++
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = x.key.index
	p.CurrentLeaderEpoch = x.assignment.epoch
	p.FetchOffset = x.sent.End
	p.LastFetchedEpoch = x.sent.LastEpoch
	protocol.SetFingerprint(&p, x.sent.LastBatch)
	p.LogStartOffset = x.sent.Start
	p.PartitionMaxBytes = maxBytes
	req.Topics[n-1].Partitions = append(req.Topics[n-1].Partitions, p)
}

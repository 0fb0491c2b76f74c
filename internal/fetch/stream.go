package fetch

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
	"oncelog/protocol"
)

// A Stream is a leader's state of a replication stream; see protocol.PutStream. It keeps an offset
// for each partition and no records, so a follower that stops reading costs nothing more.
//
// One goroutine calls Receive. Another one calls Await, reads the entries, calls Advance and writes
// the response.
type Stream struct {
	wake partition.Waiter

	mu         sync.Mutex // guards the fields below, and those of the cursors
	cursors    map[sessionKey]*cursor
	changed    []*cursor // to read, in this order
	unreported []*cursor // whose progress the next request reports
	urgent     bool      // changed must not wait for other records
	mustAnswer bool      // a response is due even if it is empty
	requestID  int32     // correlation id of the last request

	window, unconsumed int64 // bytes of records

	timer *time.Timer // sets urgent
	armed bool
}

// A cursor is a subscription to one partition.
type cursor struct {
	stream *Stream
	target Target               // its Offset is that of the next read
	leader *partition.Partition // nil until a read has shown that the logs match

	acked, ackedStart int64 // the follower's log, as it last reported it
	hw, start         int64 // as last sent

	queued     bool // the entry is in Stream.changed, or is being read
	notified   bool // since its read began
	unreported bool // the entry is in Stream.unreported
	ended      bool
	errorCode  int16 // to be sent
}

// NewStream returns a stream without partitions.
func NewStream() *Stream {
	s := &Stream{wake: partition.NewWaiter(), cursors: map[sessionKey]*cursor{}, mustAnswer: true}
	s.timer = time.AfterFunc(watermarkDelay, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.urgeLocked()
	})
	s.timer.Stop()
	return s
}

// Changed implements partition.Subscriber.
func (c *cursor) Changed(urgent bool) {
	s := c.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	if !c.ended {
		s.reportLaterLocked(c)
		s.queueLocked(c, urgent)
	}
}

func (s *Stream) queueLocked(c *cursor, urgent bool) {
	c.notified = true
	if !c.queued {
		c.queued = true
		s.changed = append(s.changed, c)
	}
	switch {
	case urgent:
		s.urgeLocked()
	case !s.urgent && !s.armed:
		s.armed = true
		s.timer.Reset(watermarkDelay)
	}
}

func (s *Stream) urgeLocked() {
	if !s.urgent {
		s.urgent = true
		s.wake.Notify()
	}
}

func (s *Stream) reportLaterLocked(c *cursor) {
	if !c.unreported {
		c.unreported = true
		s.unreported = append(s.unreported, c)
	}
}

func (s *Stream) endLocked(c *cursor) {
	if c != nil && !c.ended {
		c.ended = true
		delete(s.cursors, sessionKey{id: c.target.TopicID, index: c.target.Partition})
	}
}

// A Report is a follower's progress in one partition. The caller must pass it on to the replica,
// and its result to [Stream.Reported].
type Report struct {
	Replica  *partition.Partition
	Progress partition.Progress // without the follower's identity and the time
}

var errStreamTooLarge = errors.New("a stream has too many partitions")

// Receive applies a request, and appends the progress that it shows to reports. That includes idle
// partitions whose ISR may have to change, because the request shows that the follower runs.
func (s *Stream) Receive(
	correlationID int32, req *kmsg.FetchRequest, reports []Report,
) ([]Report, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasFull := s.unconsumed >= s.window
	s.requestID = correlationID
	s.window = int64(max(req.MaxBytes, 1))
	s.unconsumed = max(0, s.unconsumed-int64(max(req.MinBytes, 0)))
	s.mustAnswer = s.mustAnswer || req.MaxWaitMillis > 0
	if s.mustAnswer || wasFull {
		s.wake.Notify()
	}
	for _, t := range req.ForgottenTopics {
		for _, index := range t.Partitions {
			s.endLocked(s.cursors[sessionKey{id: t.TopicID, index: index}])
		}
	}
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			key := sessionKey{id: t.TopicID, index: p.Partition}
			switch c := s.cursors[key]; {
			case p.PartitionMaxBytes != protocol.StreamAck:
				s.endLocked(c)
				c = &cursor{stream: s, target: targetOf(t, p), hw: -1}
				c.acked = p.FetchOffset
				c.ackedStart = p.LogStartOffset
				s.cursors[key] = c
				s.queueLocked(c, true)
			case c != nil && c.leader != nil && p.FetchOffset <= c.target.Offset:
				c.acked = p.FetchOffset
				c.ackedStart = p.LogStartOffset
				reports = append(reports, c.report())
				c.unreported = false
			}
		}
	}
	for _, c := range s.unreported {
		// An acknowledgement will follow the records that are on their way.
		if c.unreported && !c.ended && c.leader != nil && c.acked == c.target.Offset {
			reports = append(reports, c.report())
		}
		c.unreported = false
	}
	clear(s.unreported)
	s.unreported = s.unreported[:0]
	if len(s.changed) > maxShardPartitions {
		return nil, errStreamTooLarge
	}
	return reports, nil
}

func (c *cursor) report() Report {
	return Report{c.leader, partition.Progress{
		LeaderEpoch: c.target.CurrentLeaderEpoch, Offset: c.acked, LogStart: c.ackedStart,
		Subscriber: c, Streams: true,
	}}
}

// Reported records the result of a report that has failed or has not settled the follower.
func (s *Stream) Reported(r *Report, errorCode int16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := r.Progress.Subscriber.(*cursor)
	if errorCode == 0 {
		s.reportLaterLocked(c)
	} else {
		c.errorCode = errorCode
		s.queueLocked(c, true)
	}
}

// Await blocks until a response may be due, and fills resp with the partitions to read. Those that
// have been read before have a Replica, and those with an ErrorCode need no read. It returns the
// response's correlation id and the room in the window. ok is false once ctx is done.
func (s *Stream) Await(
	ctx context.Context, resp *Response,
) (correlationID int32, room int64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.mustAnswer && (!s.urgent || s.unconsumed >= s.window) {
		s.mu.Unlock()
		select {
		case <-s.wake:
		case <-ctx.Done():
		}
		s.mu.Lock()
		if ctx.Err() != nil {
			return 0, 0, false
		}
	}
	resp.SessionID = protocol.StreamSession
	resp.due = s.mustAnswer
	resp.Entries = resp.Entries[:0]
	s.mustAnswer = false
	room = s.window - s.unconsumed
	if room <= 0 {
		return s.requestID, 0, true
	}
	for _, c := range s.changed {
		c.notified = false
		if !c.ended {
			resp.Entries = append(resp.Entries, Entry{
				Target: c.target, cursor: c, Replica: c.leader, ErrorCode: c.errorCode,
				Leader: -1, LeaderEpoch: -1,
			})
		}
	}
	clear(s.changed)
	s.changed = s.changed[:0]
	s.urgent = false
	if s.armed {
		s.armed = false
		s.timer.Stop()
	}
	return s.requestID, room, true
}

// Advance moves the cursors beyond the records of resp, and removes the entries that tell the
// follower nothing. It reports whether resp must be sent.
func (s *Stream) Advance(resp *Response) (send bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A partition that got no room comes first in the next response.
	for _, withRecords := range [2]bool{false, true} {
		for i := range resp.Entries {
			if e := &resp.Entries[i]; (e.Result.Slice.Len > 0) == withRecords {
				s.advanceLocked(e)
			}
		}
	}
	resp.Entries = slices.DeleteFunc(resp.Entries, func(e Entry) bool { return e.omit })
	return resp.due || len(resp.Entries) > 0
}

func (s *Stream) advanceLocked(e *Entry) {
	c := e.cursor
	r := &e.Result
	if e.ErrorCode != 0 || r.Diverging != nil {
		s.endLocked(c)
		return
	}
	if c.leader == nil && !e.Settled {
		s.reportLaterLocked(c)
	}
	e.omit = r.Slice.Len == 0 && r.HW == c.hw && r.LogStart == c.start
	c.leader = e.Replica
	c.hw = r.HW
	c.start = r.LogStart
	// The leader's log only grows in this epoch, so the follower cannot diverge from it.
	c.target.Topic = e.Topic
	c.target.CurrentLeaderEpoch = r.LeaderEpoch
	c.target.LastFetchedEpoch = -1
	if r.Slice.Len > 0 {
		c.target.Offset = r.Slice.Next
		s.unconsumed += int64(r.Slice.Len)
	}
	r.LSO = c.target.Offset
	if r.Slice.Len > 0 && r.Slice.Next <= e.Offset {
		s.endLocked(c) // the records are damaged, and the follower will subscribe again
	}
	c.queued = false
	if !c.ended && (c.notified || e.More) {
		s.queueLocked(c, e.More)
	}
}

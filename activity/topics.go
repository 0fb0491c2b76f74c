package activity

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/fetch"
	"oncelog/network"
	"oncelog/protocol/report"
)

const (
	// repeatedAfter is the number of responses with the same records that counts as a problem. A
	// few repeats are normal after a seek or an aborted transaction.
	repeatedAfter = 10
	// staleAfter is how long a topic must be unused before another may replace it.
	staleAfter = 5 * time.Minute
)

type topicUse struct {
	report.TopicUse
	partitions []position // by index
}

// A position is the last fetch from a partition.
type position struct {
	offset   int64
	last     time.Duration // since the connection began
	served   int64
	maxBytes int32
	fetched  bool
}

// topic returns the entry of a topic, which a request identifies by name or by id. It returns nil
// if the topic does not exist or there is no room. The caller must hold mu.
func (c *connection) topic(name string, id [16]byte, now time.Time) *topicUse {
	if t := c.recent; t != nil && (name == t.Name || name == "" && id == c.recentID && id != noID) {
		return t
	}
	t := c.topics[name]
	if t == nil {
		if name != "" && !c.makeRoom(now) {
			return nil
		}
		name = c.tracker.topicName(name, id)
		if name == "" {
			return nil
		}
		t = c.topics[name]
	}
	if t == nil {
		if !c.makeRoom(now) {
			return nil
		}
		if c.topics == nil {
			c.topics = map[string]*topicUse{}
		}
		t = &topicUse{TopicUse: report.TopicUse{Name: name}}
		c.topics[name] = t
	}
	c.recent = t
	c.recentID = id
	return t
}

var noID [16]byte

// makeRoom reports whether another topic fits. It scans for stale topics at most once per
// staleAfter, so that a client that exceeds the limit costs no more than others.
func (c *connection) makeRoom(now time.Time) bool {
	if len(c.topics) == maxTopics && now.Sub(c.swept) >= staleAfter {
		c.swept = now
		c.recent = nil
		for name, t := range c.topics {
			if now.Sub(t.Last()) >= staleAfter {
				c.slots -= len(t.partitions)
				delete(c.topics, name)
			}
		}
	}
	c.incomplete = c.incomplete || len(c.topics) == maxTopics
	return len(c.topics) < maxTopics
}

// position returns the entry of a partition that exists, or nil if there is no room.
func (c *connection) position(t *topicUse, index int32) *position {
	if more := int(index) + 1 - len(t.partitions); more > 0 {
		if c.slots+more > maxPartitions {
			c.incomplete = true
			return nil
		}
		c.slots += more
		t.partitions = append(t.partitions, make([]position, more)...)
	}
	return &t.partitions[index]
}

// noteRequest records a request before it is handled. The caller must hold mu.
func (c *connection) noteRequest(r *network.Request) {
	now := r.Received
	switch req := r.Body.(type) {
	case *kmsg.ProduceRequest:
		for i := range req.Topics {
			in := &req.Topics[i]
			if t := c.topic(in.Topic, in.TopicID, now); t != nil {
				t.LastProduce = now
				for j := range in.Partitions {
					t.ProducedBytes += int64(len(in.Partitions[j].Records))
				}
			}
		}
	case *kmsg.ListOffsetsRequest:
		for _, in := range req.Topics {
			if t := c.topic(in.Topic, noID, now); t != nil && len(in.Partitions) > 0 {
				t.Lookup = in.Partitions[0].Timestamp
				t.LastLookup = now
			}
		}
	case *kmsg.ShareFetchRequest:
		for _, in := range req.Topics {
			if t := c.topic("", in.TopicID, now); t != nil {
				t.LastFetch = now
				t.Shared = true
			}
		}
	case *kmsg.ApiVersionsRequest:
		if req.ClientSoftwareName != "" {
			c.library = clip(req.ClientSoftwareName)
			c.version = clip(req.ClientSoftwareVersion)
		}
	}
}

// noteFetched records the results of a consumer's fetch. They include the partitions of its session
// that the request does not list. The caller must hold mu.
func (c *connection) noteFetched(r *network.Request, req *kmsg.FetchRequest, all []fetch.Entry) {
	now := r.Received
	age := r.Received.Sub(c.since)
	problem := func(kind report.ProblemKind, e *fetch.Entry) {
		cause := report.Cause{Kind: kind, API: "Fetch", Code: e.ErrorCode, Topic: e.Topic}
		p := c.problem(cause, now)
		p.Partition = e.Partition
		p.Offset = e.Offset
		p.Bytes = int64(e.Result.Slice.Len)
		p.Limit = int64(min(e.MaxBytes, req.MaxBytes))
	}
	for i := range all {
		e := &all[i]
		if isProblem(e.ErrorCode) {
			problem(report.Failed, e)
		}
		if e.Replica == nil {
			continue
		}
		t := c.topic(e.Topic, e.TopicID, now)
		if t == nil {
			continue
		}
		bytes := e.Result.Slice.Len
		t.LastFetch = now
		t.ReadCommitted = req.IsolationLevel == 1
		t.Shared = false
		t.FetchedBytes += int64(bytes)
		if bytes > 0 && bytes > int(min(e.MaxBytes, req.MaxBytes)) {
			problem(report.Oversized, e)
		}
		p := c.position(t, e.Partition)
		if p == nil {
			continue
		}
		if p.offset != e.Offset {
			p.served = 0
		}
		p.offset = e.Offset
		p.last = age
		p.maxBytes = e.MaxBytes
		p.fetched = true
		if bytes > 0 {
			p.served++
			if p.served >= repeatedAfter {
				problem(report.Repeated, e)
			}
		}
	}
}

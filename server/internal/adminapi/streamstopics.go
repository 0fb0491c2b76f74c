package adminapi

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

const (
	// maxCreationRecords is the controller's limit for the topics, partitions and configs of one
	// request.
	maxCreationRecords = 10_000
	// maxRemembered limits the failures that are kept. Further ones are only logged.
	maxRemembered = 10_000
)

// creations remembers which internal topics of streams groups need no new attempt.
type creations struct {
	mu     sync.Mutex
	byName map[string]creation // guarded by mu
}

type creation struct {
	failure string    // empty while the creation is in progress
	until   time.Time // when a failure is forgotten
}

// CreateForStreams creates topics in the background, with the rights and the mutation quota of r's
// sender. It returns the topics that the sender may not create, and the recent failures of the
// others. A failed creation is not repeated for the duration of backoff.
func (c *TopicCreator) CreateForStreams(
	r *network.Request, topics []kmsg.CreateTopicsRequestTopic, backoff time.Duration,
) (denied, failures []string) {
	var allowed []kmsg.CreateTopicsRequestTopic
	for _, t := range topics {
		if c.Guard.MayCreate(r, t.Topic) {
			allowed = append(allowed, t)
		} else {
			denied = append(denied, t.Topic)
		}
	}
	req := &kmsg.CreateTopicsRequest{Version: 7} // has a strict quota
	req.Topics, failures = c.streams.begin(allowed)
	if len(req.Topics) == 0 {
		return denied, failures
	}
	done := func(results []kmsg.CreateTopicsResponseTopic) {
		c.streams.end(req.Topics, results, backoff)
	}
	if !c.tryCreate(r, req, done) {
		done(nil)
		return denied, failures
	}
	for _, t := range req.Topics {
		c.Guard.AuditAutoCreation(r, t.Topic)
	}
	return denied, failures
}

// begin returns the topics that are due, as many as fit one request, and marks them as in progress.
func (c *creations) begin(
	topics []kmsg.CreateTopicsRequestTopic,
) (due []kmsg.CreateTopicsRequestTopic, failures []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil {
		c.byName = map[string]creation{}
	}
	now := time.Now()
	records := 0
	maps.DeleteFunc(c.byName, func(_ string, last creation) bool {
		return last.failure != "" && !now.Before(last.until)
	})
	for _, t := range topics {
		size := 1 + int(t.NumPartitions) + len(t.Configs)
		switch last, known := c.byName[t.Topic]; {
		case last.failure != "":
			failures = append(failures, last.failure)
		case known:
		case len(due) == 0 || records+size <= maxCreationRecords:
			c.byName[t.Topic] = creation{}
			due = append(due, t)
			records += size
		}
	}
	return due, failures
}

// end records the results of an attempt. One that found no controller may be repeated at once.
func (c *creations) end(
	topics []kmsg.CreateTopicsRequestTopic, results []kmsg.CreateTopicsResponseTopic,
	backoff time.Duration,
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range topics {
		delete(c.byName, t.Topic)
	}
	for _, t := range results {
		switch t.ErrorCode {
		case 0, kerr.TopicAlreadyExists.Code, kerr.RequestTimedOut.Code, kerr.NotController.Code:
		default:
			if len(c.byName) < maxRemembered {
				failure := fmt.Sprintf("%s (%.500s)", t.Topic, CreationError(t))
				c.byName[t.Topic] = creation{failure, time.Now().Add(backoff)}
			}
		}
	}
}

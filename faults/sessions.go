package faults

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
)

// Some requests omit their topics, because a session or a null list implies them.

// Bounds on what is kept for a connection. The oldest entries are evicted first.
const (
	maxSharePartitions = 1000
	maxMoves           = 100
)

// A connection is the injector's state for one client connection. It is guarded by Injector.mu.
type connection struct {
	shared []sharePartition // of its share session
	moved  []subject        // whose coordinators have moved since its last request to them
}

type sharePartition struct {
	topic [16]byte
	index int32
}

func (in *Injector) connectionLocked(r *network.Request) *connection {
	ctx := r.Context()
	c := in.connections[ctx]
	if c == nil {
		c = &connection{}
		in.connections[ctx] = c
		context.AfterFunc(ctx, func() {
			in.mu.Lock()
			defer in.mu.Unlock()
			delete(in.connections, ctx)
		})
	}
	return c
}

// noteMove makes each open connection look up the coordinator again, although this node was
// re-elected.
func (in *Injector) noteMove(of subject) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, c := range in.connections {
		c.moved = addBounded(c.moved, of, maxMoves)
	}
}

func addBounded[T comparable](list []T, v T, limit int) []T {
	if slices.Contains(list, v) {
		return list
	}
	return append(list[max(len(list)+1-limit, 0):], v)
}

// refuseMoved returns NOT_COORDINATOR for the first request to a coordinator that has moved.
func (c *connection) refuseMoved(req kmsg.Request, image *cluster.Image) kmsg.Response {
	for i, of := range c.moved {
		if of[coordinatorKind(req)] == "" {
			continue
		}
		if hit, _ := newSelector(of, req, image).splitRequest(req); hit != nil {
			c.moved = slices.Delete(c.moved, i, i+1)
			resp, _ := refuse(req, kerr.NotCoordinator.Code, false)
			return resp
		}
	}
	return nil
}

// coordinatorKind returns the kind of coordinator that would serve req, or topicKind for none.
func coordinatorKind(req kmsg.Request) int {
	switch kmsg.Key(req.Key()) {
	case kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.EndTxn,
		kmsg.DescribeTransactions:
		return txnKind
	case kmsg.FindCoordinator, kmsg.ShareFetch, kmsg.ShareAcknowledge, kmsg.DescribeConfigs,
		kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs:
		return topicKind
	}
	return groupKind
}

// endFetchSession makes a consumer list all its partitions while a rule needs to see them. It
// refuses an incremental fetch, and keeps a full one from opening a session (KIP-227).
func endFetchSession(r *Rule, req kmsg.Request) kmsg.Response {
	fetch, ok := req.(*kmsg.FetchRequest)
	if !ok || fetch.Version < 7 || r.Group != "" || r.TransactionalID != "" {
		return nil
	}
	if r.Topic == "" && (r.Error == nil || isSessionError(r.Error.Code)) {
		return nil
	}
	if fetch.SessionEpoch > 0 {
		resp, _ := refuse(&kmsg.FetchRequest{Version: fetch.Version},
			kerr.FetchSessionIDNotFound.Code, false)
		return resp
	}
	fetch.SessionEpoch = -1
	return nil
}

func isSessionError(code int16) bool {
	return code == kerr.FetchSessionIDNotFound.Code || code == kerr.InvalidFetchSessionEpoch.Code ||
		code == kerr.FetchSessionTopicIDError.Code
}

// withShareSession tracks the connection's share session. For a ShareFetch, it returns a copy that
// lists all partitions of the session.
func (c *connection) withShareSession(req kmsg.Request) kmsg.Request {
	fetch, ok := req.(*kmsg.ShareFetchRequest)
	if !ok {
		return req
	}
	if fetch.ShareSessionEpoch <= 0 {
		c.shared = nil
	}
	for _, t := range fetch.ForgottenTopicsData {
		c.shared = slices.DeleteFunc(c.shared, func(p sharePartition) bool {
			return p.topic == t.TopicID && slices.Contains(t.Partitions, p.index)
		})
	}
	full := *fetch
	listed := map[sharePartition]bool{}
	full.Topics = slices.Clone(fetch.Topics)
	for _, t := range fetch.Topics {
		for _, p := range t.Partitions {
			key := sharePartition{t.TopicID, p.Partition}
			c.shared = addBounded(c.shared, key, maxSharePartitions)
			listed[key] = true
		}
	}
	for _, p := range c.shared {
		if listed[p] {
			continue
		}
		i := slices.IndexFunc(full.Topics,
			func(t kmsg.ShareFetchRequestTopic) bool { return t.TopicID == p.topic })
		if i < 0 {
			i = len(full.Topics)
			full.Topics = append(full.Topics, kmsg.ShareFetchRequestTopic{TopicID: p.topic})
		}
		full.Topics[i].Partitions = append(slices.Clip(full.Topics[i].Partitions),
			kmsg.ShareFetchRequestTopicPartition{Partition: p.index})
	}
	return &full
}

// withAllTopics returns a copy of a Metadata request for all topics that lists them.
func withAllTopics(req kmsg.Request, image *cluster.Image) kmsg.Request {
	metadata, ok := req.(*kmsg.MetadataRequest)
	if !ok || len(metadata.Topics) > 0 || metadata.Topics != nil && metadata.Version > 0 {
		return req
	}
	full := *metadata
	for t := range image.Topics() {
		full.Topics = append(full.Topics, kmsg.MetadataRequestTopic{Topic: &t.Name})
	}
	return &full
}

// remainder returns the part of a refused request that the handler must still serve, or nil.
func (s *injection) remainder(replace bool) kmsg.Request {
	if replace {
		return nil
	}
	switch req := s.r.Body.(type) {
	case *kmsg.FetchRequest:
		s.rest.(*kmsg.FetchRequest).MaxWaitMillis = 0 // an error ends a long poll
	case *kmsg.MetadataRequest: // the response needs the brokers
		if len(req.Topics) == 0 {
			return req
		}
		if s.rest == nil {
			return &kmsg.MetadataRequest{Version: req.Version, Topics: req.Topics[:0]}
		}
	case *kmsg.ShareAcknowledgeRequest: // the session's epoch must advance
		if s.rest == nil {
			rest := *req
			rest.Topics = nil
			return &rest
		}
	case *kmsg.ShareFetchRequest: // the session must also get its partitions, but no records
		rest := *req
		rest.MaxRecords = 0
		rest.MaxWaitMillis = 0
		rest.Topics = slices.Clone(req.Topics)
		for i, t := range rest.Topics {
			if s.selector.topicName(t.TopicID) == s.selector.want[topicKind] {
				rest.Topics[i].Partitions = slices.Clone(t.Partitions)
				for j := range t.Partitions {
					rest.Topics[i].Partitions[j].AcknowledgementBatches = nil
				}
			}
		}
		return &rest
	}
	return s.rest
}

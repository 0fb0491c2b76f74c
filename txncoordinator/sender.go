package txncoordinator

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

const (
	// A failed marker is retried with exponential backoff between these bounds, and whenever the
	// cluster metadata changes. A Kafka error outside transientErrors starts at the maximum.
	minRetryBackoff = 20 * time.Millisecond
	maxRetryBackoff = 2 * time.Second
	// maxRequestPartitions limits the size of one request to another broker.
	maxRequestPartitions = 2000
	// maxInlinePartitions limits the local markers that are written on the shard's goroutine.
	maxInlinePartitions = 32
	// markersRequestVersion is the first WriteTxnMarkers version with the transaction version.
	markersRequestVersion = 2
)

// SenderOptions configures a Sender.
type SenderOptions struct {
	NodeID int32
	// Leader returns the leader of a partition, or -1 if there is none or it is unreachable. exists
	// is false if the partition is not in this node's metadata.
	Leader func(topic string, partition int32) (broker int32, exists bool)
	// Barrier returns once Leader reflects all metadata that was committed before the call. It is
	// nil if Leader never lags.
	Barrier func(context.Context) error
	// BrokerEpoch returns this node's broker epoch, and LeaderEpoch that of a partition's leader.
	// If they and TopicID are set, requests to other brokers carry a [protocol.MarkerStamp].
	BrokerEpoch func() int64
	LeaderEpoch func(topic string, partition int32) int32
	TopicID     func(topic string) [16]byte
	// Local writes markers to this broker's partitions. It returns either the response or a
	// function that blocks for it. That function returns nil if its context is done first.
	Local func(req *kmsg.WriteTxnMarkersRequest) (
		resp *kmsg.WriteTxnMarkersResponse,
		await func(context.Context) *kmsg.WriteTxnMarkersResponse,
	)
	// Remote sends markers to another broker. Concurrent calls must not wait for each other.
	Remote func(
		ctx context.Context, broker int32, req *kmsg.WriteTxnMarkersRequest,
	) (*kmsg.WriteTxnMarkersResponse, error)
	// KeepOutcome, if set, is called before partitions count as marked. If one of them may be of a
	// topic that can be undeleted, it returns a function that stores the outcome for that topic.
	KeepOutcome func(shard int32, m *Markers, partitions Partitions) func(context.Context) error
	// Changed returns a channel that is closed when the cluster metadata changes.
	Changed func() <-chan struct{}
	Logger  *slog.Logger // defaults to slog.Default()
	Metrics *Metrics
}

// Sender sends the markers of completing transactions to the partition leaders. It retries until
// each partition has its marker or is deleted. It drops the markers of a stopped shard, because the
// next coordinator resends them.
//
// Small batches for this broker are written on the goroutine that calls Send. Those for other
// brokers wait in queues; see [queueKey].
type Sender struct {
	opts   SenderOptions
	logger *slog.Logger
	ctx    context.Context
	cancel context.CancelFunc

	mu         sync.Mutex // guards this group of fields
	closed     bool
	running    sync.WaitGroup            // added to only while closed is false
	queues     map[queueKey]*markerQueue // a queue exists as long as one of its goroutines
	unanswered map[int32]int64           // by broker; see protocol.MarkerStamp.Generation
	parked     []markerBatch             // batches waiting for a retry
	retrying   bool                      // retryLoop is running
	wakeRetry  chan struct{}             // capacity 1; wakes retryLoop when parked grows
}

// markerBatch is the markers of one transaction for a subset of its partitions.
type markerBatch struct {
	shard      *Shard
	markers    *Markers
	partitions Partitions
	broker     int32         // the destination of the last attempt
	timeouts   int           // attempts at broker that timed out
	delay      time.Duration // the last backoff; 0 on the first attempt at broker
	due        time.Time     // time of the next attempt, while parked
}

// NewSender returns an idle sender.
func NewSender(o SenderOptions) *Sender {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &Sender{
		opts: o, logger: o.Logger, ctx: ctx, cancel: cancel,
		queues: make(map[queueKey]*markerQueue), unanswered: make(map[int32]int64),
		wakeRetry: make(chan struct{}, 1),
	}
}

// Close abandons all unsent markers and waits for the sender's goroutines.
func (s *Sender) Close() {
	s.mu.Lock()
	s.closed = true
	s.parked = nil
	s.mu.Unlock()
	s.cancel()
	s.running.Wait()
}

// Send sends the markers in effects. Use it as coordinator.Options.Effects.
func (s *Sender) Send(shard *Shard, effects []any) {
	for _, e := range effects {
		m := e.(*Markers)
		s.opts.Metrics.pending(m.Partitions.Len())
		s.dispatch(markerBatch{shard: shard, markers: m, partitions: m.Partitions})
	}
}

// dispatch splits b by partition leader and sends each part.
func (s *Sender) dispatch(b markerBatch) { s.route(b, s.confirmDeleted) }

// route is dispatch with a handler for the partitions that are not in the metadata.
func (s *Sender) route(b markerBatch, absent func(markerBatch)) {
	if s.dropIfOrphaned(b) {
		return
	}
	if broker, ok := s.soleLeader(b.partitions); ok {
		s.sendTo(broker, b)
		return
	}
	var deleted, leaderless Partitions
	byLeader := make(map[int32]Partitions)
	for _, t := range b.partitions {
		for _, partition := range t.Partitions {
			broker, exists := s.opts.Leader(t.Name, partition)
			switch {
			case !exists:
				deleted = deleted.with(t.Name, partition)
			case broker < 0:
				leaderless = leaderless.with(t.Name, partition)
			default:
				byLeader[broker] = byLeader[broker].with(t.Name, partition)
			}
		}
	}
	if len(deleted) > 0 {
		absent(b.subset(deleted))
	}
	if len(leaderless) > 0 {
		s.scheduleRetry(b, leaderless, nil)
	}
	for broker, partitions := range byLeader {
		s.sendTo(broker, b.subset(partitions))
	}
}

// soleLeader returns the broker that leads all the partitions, if there is one.
func (s *Sender) soleLeader(partitions Partitions) (broker int32, ok bool) {
	broker = -1
	for _, t := range partitions {
		for _, partition := range t.Partitions {
			leader, exists := s.opts.Leader(t.Name, partition)
			if !exists || leader < 0 || broker >= 0 && leader != broker {
				return -1, false
			}
			broker = leader
		}
	}
	return broker, broker >= 0
}

// subset returns a copy of b restricted to the given partitions.
func (b markerBatch) subset(partitions Partitions) markerBatch {
	b.partitions = partitions
	return b
}

// dropIfOrphaned reports whether b's shard has stopped, and if so stops counting b as pending.
func (s *Sender) dropIfOrphaned(b markerBatch) bool {
	if !b.shard.Ended() {
		return false
	}
	s.opts.Metrics.pending(-b.partitions.Len())
	return true
}

// sendTo writes b locally or queues it for a remote broker.
func (s *Sender) sendTo(broker int32, b markerBatch) {
	if broker != b.broker {
		b.broker = broker
		b.delay = 0
		b.timeouts = 0
	}
	if broker == s.opts.NodeID {
		s.sendLocal(b)
	} else {
		s.enqueue(b)
	}
}

// moved reports whether a partition of b is no longer led by the broker that b was sent to.
func (s *Sender) moved(b markerBatch) bool {
	broker, ok := s.soleLeader(b.partitions)
	return !ok || broker != b.broker
}

// confirmDeleted acknowledges the partitions of b that are deleted. This node's metadata may lag
// behind the creation of a topic, so absence counts only after a barrier.
func (s *Sender) confirmDeleted(b markerBatch) {
	if s.opts.Barrier == nil {
		s.acknowledge(b, b.partitions)
		return
	}
	s.spawn(func() {
		if err := s.opts.Barrier(s.ctx); err != nil {
			s.scheduleRetry(b, b.partitions, nil)
			return
		}
		s.route(b, func(b markerBatch) { s.acknowledge(b, b.partitions) })
	})
}

// sendLocal writes b to this broker's partitions. It does not wait for the markers to be
// replicated.
func (s *Sender) sendLocal(b markerBatch) {
	batches := []markerBatch{b}
	if b.partitions.Len() > maxInlinePartitions {
		s.spawn(func() {
			resp, await := s.opts.Local(newRequest(batches))
			if resp == nil {
				resp = await(s.ctx)
			}
			s.handleResponse(batches, resp, nil)
		})
		return
	}
	resp, await := s.opts.Local(newRequest(batches))
	if resp != nil {
		s.handleResponse(batches, resp, nil)
		return
	}
	s.spawn(func() { s.handleResponse(batches, await(s.ctx), nil) })
}

// spawn runs f on a new goroutine, unless the sender is closed.
func (s *Sender) spawn(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.running.Go(f)
	}
}

// newRequest returns a request with one marker per batch.
func newRequest(batches []markerBatch) *kmsg.WriteTxnMarkersRequest {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.SetVersion(markersRequestVersion)
	req.Markers = make([]kmsg.WriteTxnMarkersRequestMarker, len(batches))
	for i, b := range batches {
		m := &req.Markers[i]
		m.ProducerID = b.markers.Producer.ID
		m.ProducerEpoch = b.markers.Producer.Epoch
		m.Committed = b.markers.Commit
		m.CoordinatorEpoch = b.markers.CoordinatorEpoch
		m.TransactionVersion = int8(b.markers.TransactionVersion)
		m.Topics = make([]kmsg.WriteTxnMarkersRequestMarkerTopic, len(b.partitions))
		for j, t := range b.partitions {
			m.Topics[j].Topic = t.Name
			m.Topics[j].Partitions = t.Partitions
		}
	}
	return req
}

// handleResponse acknowledges or retries each partition of batches. If resp is nil, it retries all.
func (s *Sender) handleResponse(
	batches []markerBatch, resp *kmsg.WriteTxnMarkersResponse, err error,
) {
	if resp == nil && s.ctx.Err() != nil {
		return
	}
	for _, b := range batches {
		if s.dropIfOrphaned(b) {
			continue
		}
		codes := resultsFor(resp, b.markers.Producer.ID)
		if codes.allOK(b.partitions) {
			s.acknowledge(b, b.partitions)
			continue
		}
		s.handleFailures(b, codes, err)
	}
}

// handleFailures retries the failed partitions of b and acknowledges the rest.
func (s *Sender) handleFailures(b markerBatch, codes results, err error) {
	var done, overtaken, outdated, retry Partitions
	var cause error
	timedOut := errors.Is(err, context.DeadlineExceeded)
	for _, t := range b.partitions {
		for _, partition := range t.Partitions {
			code, found := codes.code(t.Name, partition)
			failure := kerr.ErrorForCode(code)
			switch {
			case !found:
				failure = err
			case code == 0 || code == kerr.UnsupportedForMessageFormat.Code ||
				code == kerr.UnsupportedVersion.Code:
				done = done.with(t.Name, partition)
				continue
			case code == kerr.InvalidProducerEpoch.Code && b.markers.MayBeOvertaken():
				overtaken = overtaken.with(t.Name, partition)
				continue
			case code == kerr.InvalidProducerEpoch.Code && b.markers.Producer.Epoch < math.MaxInt16:
				outdated = outdated.with(t.Name, partition)
				continue
			}
			s.opts.Metrics.failed()
			timedOut = timedOut || code == kerr.RequestTimedOut.Code
			retry = retry.with(t.Name, partition)
			cause = failure
		}
	}
	if len(done) > 0 {
		s.acknowledge(b, done)
	}
	if len(overtaken) > 0 {
		s.opts.Metrics.pending(-overtaken.Len())
		markers := b.markers
		b.shard.Tell(func(m *Machine, now time.Time) coordinator.Output {
			return m.overtaken(now, markers)
		})
	}
	if len(outdated) > 0 {
		s.giveUp(b.subset(outdated))
	}
	if timedOut {
		b.timeouts++
	}
	b = b.subset(retry)
	switch {
	case len(retry) == 0:
	case s.moved(b):
		s.dispatch(b)
	default:
		s.scheduleRetry(b, retry, cause)
	}
}

// acknowledge notifies the machine that partitions have their marker or no longer exist.
func (s *Sender) acknowledge(b markerBatch, partitions Partitions) {
	var keep func(context.Context) error
	if s.opts.KeepOutcome != nil {
		keep = s.opts.KeepOutcome(b.shard.Partition, b.markers, partitions)
	}
	if keep == nil {
		s.marked(b, partitions)
		return
	}
	s.spawn(func() {
		if err := keep(s.ctx); err != nil {
			s.scheduleRetry(b, partitions, nil)
			return
		}
		s.marked(b, partitions)
	})
}

func (s *Sender) marked(b markerBatch, partitions Partitions) {
	s.opts.Metrics.pending(-partitions.Len())
	b.shard.Tell(func(m *Machine, now time.Time) coordinator.Output {
		return m.Marked(now, b.markers, partitions)
	})
}

// results holds the error codes for one producer's markers.
type results []kmsg.WriteTxnMarkersResponseMarkerTopic

func resultsFor(resp *kmsg.WriteTxnMarkersResponse, producerID int64) results {
	if resp == nil {
		return nil
	}
	for i := range resp.Markers {
		if resp.Markers[i].ProducerID == producerID {
			return resp.Markers[i].Topics
		}
	}
	return nil
}

func (r results) code(topic string, partition int32) (code int16, found bool) {
	for i := range r {
		if r[i].Topic != topic {
			continue
		}
		for j := range r[i].Partitions {
			if r[i].Partitions[j].Partition == partition {
				return r[i].Partitions[j].ErrorCode, true
			}
		}
	}
	return 0, false
}

// allOK reports whether the response lists every partition as successful.
func (r results) allOK(partitions Partitions) bool {
	for _, t := range partitions {
		for _, partition := range t.Partitions {
			if code, found := r.code(t.Name, partition); code != 0 || !found {
				return false
			}
		}
	}
	return true
}

package txncoordinator

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/protocol"
)

const (
	// maxInFlight limits the concurrent requests of a broker's first queue. The others have one.
	maxInFlight = 5
	// firstWait is how long a broker waits for the markers of the first queue to commit. Each later
	// queue waits four times as long as the one before.
	firstWait = 500 * time.Millisecond
	lastQueue = 3
	// responseGrace is how long a response may take beyond the broker's wait.
	responseGrace = 2 * time.Second
)

// A queueKey selects the markers for one broker that have timed out there equally often. A response
// waits for its slowest marker, so markers for a stalled partition move to a queue with a longer
// timeout, where they delay no others.
type queueKey struct {
	broker   int32
	timeouts int
}

func (k queueKey) wait() time.Duration { return firstWait << (2 * k.timeouts) }

type markerQueue struct {
	batches []markerBatch
	senders int // goroutines in sendLoop
}

// enqueue queues b for its remote broker.
func (s *Sender) enqueue(b markerBatch) {
	k := queueKey{b.broker, min(b.timeouts, lastQueue)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	q := s.queues[k]
	if q == nil {
		q = &markerQueue{}
		s.queues[k] = q
	}
	q.batches = append(q.batches, b)
	if q.senders == 0 || k.timeouts == 0 && q.senders < maxInFlight {
		q.senders++
		s.running.Go(func() { s.sendLoop(k) })
	}
}

// sendLoop sends requests until a queue is empty.
func (s *Sender) sendLoop(k queueKey) {
	for {
		batches := s.dequeue(k)
		if len(batches) == 0 {
			return
		}
		batches = slices.DeleteFunc(batches, func(b markerBatch) bool {
			if !b.shard.Ended() && !s.moved(b) {
				return false
			}
			s.dispatch(b)
			return true
		})
		if len(batches) > 0 {
			resp, err := s.request(k, batches)
			s.handleResponse(batches, resp, err)
		}
	}
}

// dequeue returns the batches for the next request of a queue. If there are none, sendLoop must
// return.
func (s *Sender) dequeue(k queueKey) []markerBatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[k]
	n := 0
	partitions := 0
	for n < len(q.batches) && (n == 0 || partitions < maxRequestPartitions) {
		partitions += q.batches[n].partitions.Len()
		n++
	}
	if n == 0 || s.closed {
		q.senders--
		if q.senders == 0 {
			delete(s.queues, k)
		}
		return nil
	}
	taken := slices.Clone(q.batches[:n])
	q.batches = slices.Delete(q.batches, 0, n)
	return taken
}

// request sends batches to their broker. It is canceled when one of their partitions moves.
func (s *Sender) request(k queueKey, batches []markerBatch) (*kmsg.WriteTxnMarkersResponse, error) {
	req := newRequest(batches)
	if s.opts.BrokerEpoch != nil {
		s.stamp(k, req)
	}
	ctx, cancel := context.WithTimeout(s.ctx, k.wait()+responseGrace)
	defer cancel()
	ctx, stop := coordinator.While(ctx, s.opts.Changed, func() bool {
		return !slices.ContainsFunc(batches, s.moved)
	})
	defer stop()
	resp, err := s.opts.Remote(ctx, k.broker, req)
	if err == nil {
		return resp, nil
	}
	s.mu.Lock()
	s.unanswered[k.broker]++
	s.mu.Unlock()
	return nil, cmp.Or(ctx.Err(), err)
}

// stamp adds the fields by which the receiver detects a late request or a recreated topic.
func (s *Sender) stamp(k queueKey, req *kmsg.WriteTxnMarkersRequest) {
	stamp := protocol.MarkerStamp{
		Node: s.opts.NodeID, BrokerEpoch: s.opts.BrokerEpoch(), Wait: k.wait(),
	}
	s.mu.Lock()
	stamp.Generation = s.unanswered[k.broker]
	s.mu.Unlock()
	stamp.Put(req)
	for _, m := range req.Markers {
		for i := range m.Topics {
			protocol.PutMarkerEpochs(&m.Topics[i], s.opts.LeaderEpoch)
			protocol.PutTopicID(&m.Topics[i].UnknownTags, s.opts.TopicID(m.Topics[i].Topic))
		}
	}
}

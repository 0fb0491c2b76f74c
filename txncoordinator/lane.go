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
	// maxInFlight limits the concurrent requests in a broker's first lane. The others have one.
	maxInFlight = 5
	// firstWait is how long a broker waits for the markers of the first lane to commit. Each of the
	// later lanes waits four times as long as the one before.
	firstWait = 500 * time.Millisecond
	lastLane  = 3
	// responseGrace is how long a response may take beyond the broker's wait.
	responseGrace = 2 * time.Second
)

// A lane holds the markers for one broker that have timed out there equally often. A response waits
// for its slowest marker, so markers for a stalled partition move on to more patient lanes, where
// they delay no others.
type lane struct {
	broker   int32
	timeouts int
}

func (l lane) wait() time.Duration { return firstWait << (2 * l.timeouts) }

type markerQueue struct {
	batches []markerBatch
	senders int // goroutines in sendLoop
}

// enqueue queues b for its remote broker.
func (s *Sender) enqueue(b markerBatch) {
	l := lane{b.broker, min(b.timeouts, lastLane)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	q := s.queues[l]
	if q == nil {
		q = &markerQueue{}
		s.queues[l] = q
	}
	q.batches = append(q.batches, b)
	if q.senders == 0 || l.timeouts == 0 && q.senders < maxInFlight {
		q.senders++
		s.running.Go(func() { s.sendLoop(l) })
	}
}

// sendLoop sends requests until the queue of a lane is empty.
func (s *Sender) sendLoop(l lane) {
	for {
		batches := s.dequeue(l)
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
			resp, err := s.request(l, batches)
			s.handleResponse(batches, resp, err)
		}
	}
}

// dequeue returns the batches for the next request of a lane. If there are none, sendLoop must
// return.
func (s *Sender) dequeue(l lane) []markerBatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[l]
	n, partitions := 0, 0
	for n < len(q.batches) && (n == 0 || partitions < maxRequestPartitions) {
		partitions += q.batches[n].partitions.Len()
		n++
	}
	if n == 0 || s.closed {
		if q.senders--; q.senders == 0 {
			delete(s.queues, l)
		}
		return nil
	}
	taken := slices.Clone(q.batches[:n])
	q.batches = slices.Delete(q.batches, 0, n)
	return taken
}

// request sends batches to their broker. It gives up when one of their partitions moves.
func (s *Sender) request(l lane, batches []markerBatch) (*kmsg.WriteTxnMarkersResponse, error) {
	req := newRequest(batches)
	if s.opts.BrokerEpoch != nil {
		s.stamp(l, req)
	}
	ctx, cancel := context.WithTimeout(s.ctx, l.wait()+responseGrace)
	defer cancel()
	ctx, stop := coordinator.While(ctx, s.opts.Changed, func() bool {
		return !slices.ContainsFunc(batches, s.moved)
	})
	defer stop()
	resp, err := s.opts.Remote(ctx, l.broker, req)
	if err == nil {
		return resp, nil
	}
	s.mu.Lock()
	s.unanswered[l.broker]++
	s.mu.Unlock()
	return nil, cmp.Or(ctx.Err(), err)
}

// stamp adds what the receiver needs to recognize a late request, or one for another topic.
func (s *Sender) stamp(l lane, req *kmsg.WriteTxnMarkersRequest) {
	stamp := protocol.MarkerStamp{
		Node: s.opts.NodeID, BrokerEpoch: s.opts.BrokerEpoch(), Wait: l.wait(),
	}
	s.mu.Lock()
	stamp.Generation = s.unanswered[l.broker]
	s.mu.Unlock()
	stamp.Put(req)
	for _, m := range req.Markers {
		for i := range m.Topics {
			protocol.PutMarkerEpochs(&m.Topics[i], s.opts.LeaderEpoch)
			protocol.PutTopicID(&m.Topics[i].UnknownTags, s.opts.TopicID(m.Topics[i].Topic))
		}
	}
}

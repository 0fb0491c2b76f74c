package dataapi

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/fetch"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

// asksForStream reports whether req turns its connection into a replication stream.
func (f *fetchOp) asksForStream(req *kmsg.FetchRequest) bool {
	return protocol.AsksForStream(req) && req.Version >= 15 && req.ReplicaState.ID >= 0 &&
		!f.access.Denies("") && f.request.CanUpgrade()
}

// A stream sends a follower the records of its partitions as they are appended.
type stream struct {
	*fetch.Stream
	h        *Handler
	follower kmsg.FetchRequestReplicaState
	reports  []fetch.Report // owned by receive
}

// streams holds the stream of each follower, by its ID. A new one ends the old, which bounds their
// number.
type streams struct{ outlets sync.Map }

func (s *streams) begin(follower int32, to network.Outlet) (end func()) {
	if old, ok := s.outlets.Swap(follower, to); ok {
		old.(network.Outlet).Close()
	}
	return func() { s.outlets.CompareAndDelete(follower, to) }
}

// openStream makes f the sender of a stream, whose first subscriptions are in req.
func (f *fetchOp) openStream(req *kmsg.FetchRequest) network.Pending {
	s := &stream{Stream: fetch.NewStream(), h: f.h, follower: req.ReplicaState}
	if b := f.h.Image().Broker(s.follower.ID); b == nil || b.Epoch > s.follower.Epoch ||
		s.receive(f.request) != nil {
		f.ErrorCode = kerr.BrokerNotAvailable.Code
		return network.Respond(f)
	}
	f.params = fetchParams{
		isolation: partition.ReadLogEnd, replicaID: s.follower.ID, replicaEpoch: s.follower.Epoch,
		streams: true,
	}
	return network.Upgrade(&network.Duplex{
		Receive: s.receive,
		Send: func(ctx context.Context, to network.Outlet) {
			defer f.Release()
			defer f.h.streams.begin(s.follower.ID, to)()
			f.h.Metrics.streams.Add(1)
			defer f.h.Metrics.streams.Add(-1)
			for {
				id, room, ok := s.Await(ctx, &f.Response)
				if !ok {
					return
				}
				f.readStream(room)
				if s.Advance(&f.Response) && to.Write(id, f) != nil {
					return
				}
				f.ReleaseRecords()
			}
		},
	})
}

// receive passes a request's acknowledgements on to the partitions.
func (s *stream) receive(r *network.Request) (err error) {
	req := r.Body.(*kmsg.FetchRequest)
	access := s.h.Guard.Fetch(r, req)
	if access.Denies("") || req.ReplicaState.ID != s.follower.ID {
		return kerr.ClusterAuthorizationFailed
	}
	s.reports, err = s.Receive(r.Header.CorrelationID, req, s.reports[:0])
	for i := range s.reports {
		report := &s.reports[i]
		p := &report.Progress
		p.Replica = s.follower.ID
		p.BrokerEpoch = s.follower.Epoch
		p.Now = r.Received
		if settled, err := s.h.Leaders.Fetched(report.Replica, *p); !settled {
			s.Reported(report, handler.ErrorCode(err))
		}
	}
	clear(s.reports)
	return err
}

// readStream reads the entries of a stream's next response, with up to room bytes of records.
func (f *fetchOp) readStream(room int64) {
	f.params.received = time.Now()
	f.beginFollowerRead()
	minOne := true
	for i := range f.Entries {
		e := &f.Entries[i]
		code := e.ErrorCode
		matched := e.Replica
		if code == 0 {
			f.readForFollower(e, min(int64(e.MaxBytes), room), minOne, matched != nil)
		}
		if e.ErrorCode == 0 && matched != nil && matched != e.Replica {
			// The replica has moved, and knows no subscriber.
			code = kerr.NotLeaderForPartition.Code
		}
		if code != 0 {
			e.ReleaseRecords()
			e.Fail(code)
		}
		if e.ErrorCode != 0 {
			f.h.Metrics.fetchErrors.inc(e.ErrorCode)
			continue
		}
		slice := &e.Result.Slice
		next := e.Offset
		if slice.Len > 0 {
			if slice.Next == 0 {
				slice.TrimPartialBatch()
			}
			room = max(0, room-int64(slice.Len))
			minOne = false
			next = slice.Next
		}
		// An append notifies only a subscriber, which an entry has after its first read. A follower
		// that is told of a later high watermark leaves to catch up.
		e.More = (!minOne || matched == nil) && e.Result.HW <= next &&
			next < e.Replica.Offsets().End
	}
	f.chargeThrottle()
}

package dataapi

import (
	"math"
	"time"

	"oncelog/internal/fetch"
	"oncelog/partition"
	"oncelog/replication"
	"oncelog/server/internal/handler"
)

// followerRead is the state of one read of a follower's fetch.
type followerRead struct {
	requested allowance         // by the follower's throttle, for all partitions
	granted   allowance         // by this node's throttle, for the throttled partitions
	grant     replication.Grant // the source of granted
	throttled bool              // the read has met a throttled partition, and grant is set
	spent     int64             // bytes of the throttled partitions
}

// An allowance is the number of bytes that a response may still carry.
type allowance struct {
	bytes  int64
	strict bool // not even the first batch may exceed it
}

// limit returns the limits of a read within the allowance.
func (a *allowance) limit(bytes int64, minOne bool) (int64, bool) {
	return min(bytes, max(a.bytes, 0)), minOne && a.bytes > 0
}

// rejects reports whether n bytes exceed the allowance. That ends it, so that partitions with small
// batches cannot keep a large one waiting.
func (a *allowance) rejects(n int64) bool {
	if !a.strict || n <= a.bytes {
		return false
	}
	a.bytes = 0
	return true
}

// unsubscribed is the partition.Subscriber of a throttled replica, for which new records change
// nothing.
type unsubscribed struct{}

func (unsubscribed) Changed(bool) {}

func (f *fetchOp) beginFollowerRead() {
	f.follower = followerRead{requested: allowance{bytes: math.MaxInt64}}
	if f.params.strict {
		f.follower.requested = allowance{f.params.maxBytes, true}
	}
}

// readForFollower reads an entry and records the follower's progress, once per request. The read
// must first show that the follower's log is a prefix of this one.
func (f *fetchOp) readForFollower(e *fetch.Entry, limit int64, minOne, repeated bool) {
	p := &f.params
	leaders := f.h.Leaders
	throttled := f.resolve(e) == nil && leaders.Throttles(e.Replica, p.replicaID, e.Offset)
	f.readAllowed(e, limit, minOne, throttled)
	if e.ErrorCode != 0 || e.Result.Diverging != nil {
		return
	}
	if !repeated {
		progress := partition.Progress{
			Replica: p.replicaID, BrokerEpoch: p.replicaEpoch, LeaderEpoch: e.Result.LeaderEpoch,
			Offset: e.Offset, LogStart: e.LogStart, Subscriber: e.Subscriber(),
			Now: p.received, Streams: p.streams,
		}
		if throttled {
			progress.Subscriber = unsubscribed{}
		}
		var err error
		e.Settled, err = leaders.Fetched(e.Replica, progress)
		if err != nil {
			e.Result.Slice.Release()
			e.Fail(handler.ErrorCode(err))
			return
		}
	}
	if r := &e.Result; e.Offset < r.HW && e.Replica.Leader().Awaits(p.replicaID) {
		if throttled && r.Slice.Len == 0 { // this fetch has made it hold the high watermark
			f.readAllowed(e, limit, minOne, false)
		}
		// A follower that is not behind the high watermark is neither throttled nor kept waiting
		// behind large reads.
		r.HW = min(r.HW, e.Offset)
		r.LSO = min(r.LSO, e.Offset)
	}
}

// readAllowed reads an entry within the allowances. It leaves out a trailing partial batch, which
// the follower would fetch again.
func (f *fetchOp) readAllowed(e *fetch.Entry, limit int64, minOne, throttled bool) {
	c := &f.follower
	if throttled && !c.throttled {
		c.throttled = true
		c.grant = f.h.Leaders.Throttle().Grant(f.params.replicaID)
		c.granted = allowance{c.grant.Bytes, c.grant.Strict}
	}
	limit, minOne = c.requested.limit(limit, minOne)
	if throttled {
		limit, minOne = c.granted.limit(limit, minOne)
	}
	f.readEntry(e, limit, minOne)
	s := &e.Result.Slice
	if int64(s.Len) == limit {
		s.TrimPartialBatch()
	}
	n := int64(s.Len)
	if c.requested.rejects(n) || throttled && c.granted.rejects(n) {
		e.ReleaseRecords()
		return
	}
	c.requested.bytes -= n
	if throttled {
		c.granted.bytes -= n
		c.spent += n
	}
}

// throttleWait returns the channels that end the wait for this node's throttle, or nil if no
// partition is throttled.
func (f *fetchOp) throttleWait() (<-chan time.Time, <-chan struct{}) {
	if !f.follower.throttled {
		return nil, nil
	}
	return time.After(f.follower.grant.Wait), f.follower.grant.Changed
}

// chargeThrottle pays for the throttled partitions of the last read.
func (f *fetchOp) chargeThrottle() {
	if c := &f.follower; c.spent > 0 {
		f.h.Leaders.Throttle().Spend(f.params.replicaID, c.grant, c.spent)
	}
}

package dataapi

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/fetch"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/quota"
	"oncelog/security/access"
	"oncelog/server/internal/handler"
)

// Fetch (1), versions 4 to 18.
//
// Behavior
//   - Reads the partitions in order, limited by MaxBytes (at most fetch.max.bytes), each
//     partition's own limit, and the isolation level. The first partition with records returns at
//     least one batch, regardless of the limits (KIP-74).
//   - Responds immediately if MinBytes are available, no partition is readable, or a read fails.
//     Otherwise the request long-polls its partitions for up to MaxWaitMs.
//   - A tiered partition has no records until they are downloaded, and delays no other. The long
//     poll then lasts for at least remote.fetch.max.wait.ms, and any tiered records end it.
//   - A consumer with MinBytes and MaxWaitMs of 0 would take that for a gap. It waits longer, for
//     all downloads, and then gets OFFSET_NOT_AVAILABLE for those that are unfinished.
//   - A consumer that repeats a fetch in its session, and would get only errors, waits errorPause.
//   - If a partition is listed twice, its last entry wins.
//   - Unknown and denied partitions come last in the response and do not end a long poll.
//   - A response beyond the client's quota is sent without partitions.
//   - A follower's fetch reports its progress. In a session, its long poll also ends for any error,
//     and a few milliseconds after the high watermark or the log start offset has moved.
//   - A follower may turn its connection into a stream; see protocol.PutStream.
//   - A throttled follower gets records only as leader.replication.throttled.rate allows. Unlike in
//     Kafka, a follower that sets MinBytes and MaxWaitMs to 0 never gets more than MaxBytes, and
//     one that the high watermark waits for is told of no high watermark beyond its fetch offset.
//   - With replica.selector.class, the leader refers a consumer to a follower in its rack.
//   - OFFSET_OUT_OF_RANGE and a diverging epoch move a consumer, so only a leader that the
//     controller confirms returns them. Any other replica returns NOT_LEADER_OR_FOLLOWER, or
//     refers a consumer with a rack to the leader.
//
// Version notes: v4 adds isolation levels and aborted transactions, v5 the log start offset, v7
// sessions, v9 the current leader epoch, v11 the rack and reads from any replica, v12 flexible
// encoding and diverging epochs (KIP-595), v13 topic IDs, v15 the replica epoch, and v16 leader
// hints (KIP-951). v18 adds the fetcher's high watermark (KIP-1166), which data partitions ignore.
//
// Package internal/fetch implements sessions (KIP-227) and encodes the response.

// Replica IDs that are not brokers. Kafka uses -2 for debugging, and -3 for a replica that is
// moving between log directories.
const (
	consumerID      = -1
	debuggingID     = -2
	movingReplicaID = -3
)

// A fetchOp is the state of one Fetch request, and also its response.
type fetchOp struct {
	fetch.Response

	h       *Handler
	request *network.Request
	params  fetchParams
	access  access.Fetch
	quota   *quota.Fetch // nil if the client has none
	moved   bool         // a partition's leader epoch changed during the long poll
	// unconfirmed lists the entries of the last read whose result moves a consumer.
	unconfirmed []unconfirmedEntry
	follower    followerRead
}

type unconfirmedEntry struct {
	index int   // in Entries
	epoch int32 // of the leader that has read it
}

// Release returns f to the pool.
func (f *fetchOp) Release() {
	f.Response.Release()
	f.h = nil
	f.request = nil
	f.quota = nil
	f.access = access.Fetch{}
	f.moved = false
	f.unconfirmed = nil
	f.follower = followerRead{}
	fetchPool.Put(f)
}

// fetchParams apply to all partitions of a fetch.
type fetchParams struct {
	isolation    partition.Isolation
	replicaID    int32
	replicaEpoch int64 // the follower's broker epoch, or -1
	rack         string
	anyReplica   bool
	streams      bool
	strict       bool // not even the first batch may exceed maxBytes
	probes       bool // a consumer that does not ask to wait
	maxBytes     int64
	minBytes     int64
	received     time.Time
	deadline     time.Time
}

var fetchPool = sync.Pool{New: func() any { return new(fetchOp) }}

func (h *Handler) Fetch(r *network.Request, req *kmsg.FetchRequest) network.Pending {
	f := fetchPool.Get().(*fetchOp)
	f.h = h
	f.request = r
	f.Log = h.Log
	f.FetchResponse.Default()
	f.Version = req.Version
	f.Principal = r.Session.Principal
	f.access = h.Guard.Fetch(r, req)
	if f.asksForStream(req) {
		return f.openStream(req)
	}
	if err := h.Sessions.Begin(&f.Response, req, time.Now()); err != nil {
		f.ErrorCode = handler.ErrorCode(err)
		h.Metrics.fetchErrors.inc(f.ErrorCode)
		return network.Respond(f)
	}
	if !validIsolation(req.IsolationLevel) && f.readable() {
		h.Sessions.Reject(&f.Response, req, kerr.UnknownServerError)
		h.Metrics.fetchErrors.inc(f.ErrorCode)
		return network.Respond(f)
	}
	f.setParams(req)
	f.read(false)
	if f.awaitsTier() {
		wait := h.Duration("remote.fetch.max.wait.ms")
		if f.params.probes {
			wait *= 4
		}
		f.params.deadline = r.Received.Add(max(f.params.deadline.Sub(r.Received), wait))
	}
	ready := f.ready() || !f.params.deadline.After(r.Received)
	spins := ready && f.ignoresError(req)
	if ready && f.unconfirmed == nil && !spins {
		f.finish()
		return network.Respond(f)
	}
	f.ReleaseRecords() // the wait may be skipped
	return network.LongPoll(func(ctx context.Context) kmsg.Response {
		if spins {
			f.pause(ctx)
		}
		if ready {
			f.read(true)
		} else {
			f.longPoll(ctx)
		}
		f.confirm(ctx)
		f.finish()
		return f
	})
}

func validIsolation(level int8) bool { return level == 0 || level == 1 }

// readable reports whether any partition has a local replica.
func (f *fetchOp) readable() bool {
	for i := range f.Entries {
		if f.resolve(&f.Entries[i]) == nil {
			return true
		}
	}
	return false
}

func (f *fetchOp) setParams(req *kmsg.FetchRequest) {
	p := &f.params
	p.replicaID = fetch.ReplicaID(req)
	p.replicaEpoch = -1
	p.rack = req.Rack
	if req.Version >= 15 {
		p.replicaEpoch = req.ReplicaState.Epoch
	}
	switch {
	case p.replicaID >= 0 || p.replicaID == movingReplicaID:
		p.isolation = partition.ReadLogEnd
	case req.IsolationLevel == 1:
		p.isolation = partition.ReadCommitted
	default:
		p.isolation = partition.ReadUncommitted
	}
	p.anyReplica = p.replicaID < 0 && req.Version >= 11
	p.strict = f.fromFollower() && req.MinBytes == 0 && req.MaxWaitMillis == 0
	p.probes = !f.fromFollower() && req.MinBytes == 0 && req.MaxWaitMillis == 0
	p.maxBytes = min(int64(req.MaxBytes), f.h.Config().Int("fetch.max.bytes"))
	if !f.fromFollower() {
		f.quota = f.h.Quotas.Fetch(f.request)
	}
	if f.quota != nil {
		p.maxBytes = min(p.maxBytes, f.quota.MaxBytes())
	}
	p.minBytes = min(int64(req.MinBytes), p.maxBytes)
	p.received = f.request.Received
	p.deadline = p.received.Add(time.Duration(req.MaxWaitMillis) * time.Millisecond)
}

func (f *fetchOp) fromFollower() bool { return f.params.replicaID >= 0 }

// read reads all partitions within the byte limits. A repeated read skips unresolved partitions,
// because the long poll does not watch them.
func (f *fetchOp) read(repeated bool) {
	remaining := f.params.maxBytes
	minOne := true
	f.unconfirmed = nil
	f.beginFollowerRead()
	for i := range f.Entries {
		e := &f.Entries[i]
		if repeated && e.Unresolved {
			continue
		}
		watched := e.Replica
		epoch := e.Result.LeaderEpoch
		limit := min(int64(e.MaxBytes), remaining)
		if f.fromFollower() {
			f.readForFollower(e, limit, minOne, repeated)
		} else {
			f.readForConsumer(i, limit, minOne)
		}
		f.moved = f.moved || repeated && watched != nil && e.Result.LeaderEpoch != epoch
		if repeated && e.Replica == nil {
			// The partition was deleted during the long poll, which still has to unwatch it.
			e.Unresolved = false
			e.Replica = watched
		}
		if n := e.Result.Slice.Len; n > 0 {
			minOne = false
			remaining = max(remaining-int64(n), 0)
		} else if remaining < 0 {
			remaining = 0 // as in Kafka, only the first read sees a negative limit
		}
	}
}

// confirm replaces the unconfirmed results of the partitions that this node may no longer lead.
func (f *fetchOp) confirm(ctx context.Context) {
	if f.unconfirmed == nil {
		return
	}
	leadership := &handler.Confirmer{Node: f.h.Node}
	for _, u := range f.unconfirmed {
		e := &f.Entries[u.index]
		if _, err := e.Replica.Leader().Offsets(u.epoch); err != nil ||
			!leadership.Leads(ctx, e.Replica, u.epoch) {
			e.Fail(kerr.NotLeaderForPartition.Code)
		}
	}
}

// readEntry returns the leader epoch of the read, also if the offset is out of range.
func (f *fetchOp) readEntry(e *fetch.Entry, limit int64, minOne bool) (epoch int32) {
	e.ErrorCode = 0
	e.Unresolved = false
	e.Leader = -1
	e.LeaderEpoch = -1
	if err := f.resolve(e); err != nil {
		e.Unresolved = !errors.Is(err, kerr.InconsistentTopicID)
		e.Fail(handler.ErrorCode(err))
		return -1
	}
	err := f.checkReplica(e)
	if err == nil {
		e.Result, err = e.Replica.Read(partition.ReadRequest{
			Offset:             e.Offset,
			MaxBytes:           int(limit),
			MinOne:             minOne,
			Isolation:          f.params.isolation,
			CurrentLeaderEpoch: e.CurrentLeaderEpoch,
			LastFetchedEpoch:   e.LastFetchedEpoch,
			LastBatch:          e.LastBatch,
			AnyReplica:         f.params.anyReplica,
		})
	}
	if err == nil && limit < 0 && e.Offset < f.visibleEnd(e.Result) {
		e.Result.Slice.Release()
		err = kerr.UnknownServerError // Kafka's response to a negative limit
	}
	epoch = e.Result.LeaderEpoch
	if err != nil {
		e.Fail(f.h.CodeOf(err, "topic", e.Topic, "partition", e.Partition))
	}
	return epoch
}

// readForConsumer reads an entry for any fetcher but a follower, and chooses a consumer's replica.
func (f *fetchOp) readForConsumer(index int, limit int64, minOne bool) {
	e := &f.Entries[index]
	readAt := f.readEntry(e, limit, minOne)
	switch {
	case f.params.replicaID != consumerID:
	case e.ErrorCode == kerr.OffsetOutOfRange.Code || e.Result.Diverging != nil:
		// After an error, franz-go would keep asking the follower that it was referred to.
		if id, _ := f.h.LeaderOf(e.Topic, e.Partition); f.params.rack != "" && id >= 0 &&
			id != f.h.NodeID {
			e.Fail(0)
			e.Redirect(id)
		} else {
			f.unconfirmed = append(f.unconfirmed, unconfirmedEntry{index, readAt})
		}
	case e.ErrorCode == 0:
		if id := f.h.Leaders.PreferredReplica(e.Replica, f.params.rack, e.Offset); id >= 0 {
			e.Redirect(id)
		}
	}
}

// visibleEnd returns the end of the offsets that the isolation level exposes.
func (f *fetchOp) visibleEnd(r partition.ReadResult) int64 {
	switch f.params.isolation {
	case partition.ReadCommitted:
		return r.LSO
	case partition.ReadLogEnd:
		return math.MaxInt64
	default:
		return r.HW
	}
}

// resolve finds the replica of an entry, and authorizes the topic that it belongs to.
func (f *fetchOp) resolve(e *fetch.Entry) error {
	if e.Replica != nil && e.Replica.Err() == nil {
		return nil // resolved by an earlier read and still valid
	}
	err := f.lookup(e)
	if f.access.Denies(e.Topic) {
		e.Replica = nil
		err = kerr.TopicAuthorizationFailed
	}
	return err
}

// lookup sets the replica and the topic name of an entry. If a topic ID was resolved earlier and
// the topic has been deleted since, it falls back to the name, as Kafka does.
func (f *fetchOp) lookup(e *fetch.Entry) error {
	h := f.h
	if f.Version >= 13 {
		e.Replica = h.Replicas.GetByID(e.TopicID, e.Partition)
		if e.Replica != nil {
			e.Topic = e.Replica.Topic()
			return nil
		}
		switch t := h.Image().TopicByID(e.TopicID); {
		case t != nil:
			e.Topic = t.Name
		case e.Topic == "":
			return kerr.UnknownTopicID
		case h.Replicas.Get(e.Topic, e.Partition) != nil:
			return kerr.InconsistentTopicID // the topic was recreated
		}
		return h.NoReplicaError(e.Topic, e.Partition)
	}
	e.Replica = h.Replicas.Get(e.Topic, e.Partition)
	if e.Replica != nil {
		return nil
	}
	return h.NoReplicaError(e.Topic, e.Partition)
}

// checkReplica rejects a follower that is not assigned to the partition, and every fetch from a
// replica that has withdrawn.
func (f *fetchOp) checkReplica(e *fetch.Entry) error {
	id := f.params.replicaID
	if f.h.Withdrawn(e.Topic, e.Partition) {
		return kerr.NotLeaderForPartition
	}
	if id < 0 {
		return nil
	}
	t := f.h.Image().Topic(e.Topic)
	if handler.HasPartition(t, e.Partition) && id != f.h.NodeID &&
		slices.Contains(t.Partitions[e.Partition].Replicas, id) {
		return nil
	}
	if e.CurrentLeaderEpoch >= 0 {
		return kerr.UnknownLeaderEpoch
	}
	return kerr.NotLeaderForPartition
}

// finish applies the quota, updates the metrics and the session, and adds leader hints.
func (f *fetchOp) finish() {
	if f.quota != nil {
		throttle, send := f.quota.Charge(f.Size(), time.Now())
		f.ThrottleMillis = int32(throttle.Milliseconds())
		if !send {
			f.h.Sessions.Withhold(&f.Response)
		}
	}
	f.chargeThrottle()
	m := f.h.Metrics
	for i := range f.Entries {
		e := &f.Entries[i]
		if e.Result.Pending && f.params.probes {
			e.Fail(kerr.OffsetNotAvailable.Code)
		}
		if e.ErrorCode != 0 {
			m.fetchErrors.inc(e.ErrorCode)
			f.addLeaderHint(e)
		}
		if n := e.Result.Slice.Len; n > 0 && !f.fromFollower() {
			m.CountSent(e.Topic, n)
		}
	}
	f.UpdateSession()
}

// addLeaderHint adds the current leader to an entry that failed because of stale metadata
// (KIP-951).
func (f *fetchOp) addLeaderHint(e *fetch.Entry) {
	if f.Version < 16 || e.ErrorCode != kerr.NotLeaderForPartition.Code &&
		e.ErrorCode != kerr.FencedLeaderEpoch.Code {
		return
	}
	e.Leader, e.LeaderEpoch = f.h.LeaderOf(e.Topic, e.Partition)
	if f.fromFollower() {
		return // followers have the endpoints
	}
	host, port, rack, ok := f.h.LeaderEndpoint(f.request, e.Leader)
	listed := func(b kmsg.FetchResponseBroker) bool { return b.NodeID == e.Leader }
	if ok && !slices.ContainsFunc(f.Brokers, listed) {
		f.Brokers = append(f.Brokers,
			kmsg.FetchResponseBroker{NodeID: e.Leader, Host: host, Port: port, Rack: rack})
	}
}

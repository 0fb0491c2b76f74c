package shareapi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/partition"
	"oncelog/quota"
	"oncelog/server/internal/handler"
	"oncelog/sharepartition"
)

// ShareFetch (78), versions 1 and 2.
//
// Behavior
//   - Opens, continues or ends a share session, and applies acknowledgements as ShareAcknowledge
//     does. It fetches once they are stored, so it can use the room that they make.
//   - Acquires records from the session's partitions, which take turns at being first, until it has
//     MaxRecords or MaxBytes. The first partition with records returns at least one batch.
//   - Long-polls for up to MaxWaitMs until there are records and MinBytes. A partition that has
//     another leader ends the wait. Other errors end it only if no partition is left.
//   - A response lists the partitions that have records or an error, that the request has added or
//     acknowledged, or whose error has cleared.
//   - A response beyond the client's quota keeps its records, because they are locked.
//   - If there are too many sessions, the error is sent after MaxWaitMs, which paces the retries.
//
// Version notes: v2 adds the record-limit mode (KIP-1206) and renewals (KIP-1222).
//
// Unlike Kafka, an unknown acquire mode and a partition without share state are INVALID_REQUEST.

// The values of ShareAcquireMode.
const (
	batchOptimized = 0
	recordLimit    = 1
)

// A shareFetch is the state of one ShareFetch request.
type shareFetch struct {
	exchange
	response

	demand             sharepartition.Demand
	maxBytes, minBytes int64
	deadline           time.Time
	quota              *quota.Fetch // nil if the client has none
	turns              []int        // the entries to fetch, in order

	renewal sharepartition.Receipt // of a lease for which the last attempt has left records
}

func (d *Delivery) ShareFetch(r *network.Request, req *kmsg.ShareFetchRequest) network.Pending {
	f := &shareFetch{exchange: exchange{d: d, request: r}}
	f.Version = req.Version
	f.log = d.Log
	f.deadline = r.Received.Add(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	slots, err := f.begin(req)
	if err != nil {
		return f.refuse(err)
	}
	pending := false
	for i := range f.entries {
		if e := &f.entries[i]; len(e.acks) > 0 {
			pending = f.acknowledge(e, req.IsRenewAck) || pending
		}
	}
	if req.ShareSessionEpoch == sharepartition.ClosingEpoch {
		f.session.End()
	} else if req.MaxRecords > 0 && req.MaxBytes > 0 {
		f.prepare(req, slots)
	}
	if !pending {
		f.awaitReceipts(r.Context())
		if f.attempt(f.minBytes) || req.MaxWaitMillis <= 0 && !f.renewal.Pending() {
			return network.Respond(f.finish())
		}
	}
	// The wait may be skipped, so no records may be pinned before it.
	return network.LongPoll(func(ctx context.Context) kmsg.Response {
		f.awaitReceipts(ctx)
		if !pending || !f.attempt(f.minBytes) {
			f.longPoll(ctx)
		}
		return f.finish()
	})
}

// begin checks the request, lists its partitions, and returns those of its session.
func (f *shareFetch) begin(req *kmsg.ShareFetchRequest) (slots []*sharepartition.Slot, err error) {
	if err := f.d.checkSender(req.GroupID, req.MemberID); err != nil {
		return nil, err
	}
	if req.IsRenewAck && req.MaxBytes|req.MinBytes|req.MaxRecords|req.MaxWaitMillis != 0 ||
		req.ShareAcquireMode != batchOptimized && req.ShareAcquireMode != recordLimit {
		return nil, kerr.InvalidRequest
	}
	v := sharepartition.Visit{
		Group: *req.GroupID, Member: *req.MemberID, Epoch: req.ShareSessionEpoch,
		Principal: f.request.Session.Principal, Connection: f.request.Context(),
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if v.Epoch == sharepartition.OpeningEpoch && len(p.AcknowledgementBatches) > 0 {
				return nil, kerr.InvalidRequest
			}
			i := f.entry(sharepartition.TopicPartition{TopicID: t.TopicID, Index: p.Partition})
			for _, b := range p.AcknowledgementBatches {
				f.entries[i].acks = append(f.entries[i].acks, sharepartition.Acknowledgement{
					First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes,
				})
			}
		}
	}
	for i := range f.entries {
		v.Add = append(v.Add, f.entries[i].TopicPartition)
	}
	for _, t := range req.ForgottenTopicsData {
		for _, p := range t.Partitions {
			v.Forget = append(v.Forget, sharepartition.TopicPartition{TopicID: t.TopicID, Index: p})
		}
	}
	f.settings = f.d.Groups.Settings(v.Group)
	f.session, slots, err = f.d.Host.Begin(v)
	return slots, err
}

// refuse responds with a top-level error.
func (f *shareFetch) refuse(err error) network.Pending {
	resp := &kmsg.ShareFetchResponse{Version: f.Version, ErrorCode: handler.ErrorCode(err)}
	if !errors.Is(err, kerr.ShareSessionLimitReached) {
		return network.Respond(resp)
	}
	return network.LongPoll(func(ctx context.Context) kmsg.Response {
		select {
		case <-time.After(time.Until(f.deadline)):
		case <-ctx.Done():
		case <-f.request.Draining():
		}
		return resp
	})
}

// prepare sets the limits of the fetch and finds the share partitions of the session.
func (f *shareFetch) prepare(req *kmsg.ShareFetchRequest, slots []*sharepartition.Slot) {
	f.demand = sharepartition.Demand{
		MaxRecords: int64(req.MaxRecords), BatchSize: int64(req.BatchSize),
		Exact: req.ShareAcquireMode == recordLimit,
	}
	f.maxBytes = min(int64(req.MaxBytes), f.d.Limit("fetch.max.bytes"))
	f.quota = f.d.Quotas.Fetch(f.request)
	if f.quota != nil {
		f.maxBytes = min(f.maxBytes, f.quota.MaxBytes())
	}
	f.minBytes = min(int64(req.MinBytes), f.maxBytes)
	f.entries = slices.Grow(f.entries, max(len(slots)-len(f.entries), 0))
	f.turns = make([]int, len(slots))
	for i := range slots {
		slot := slots[(i+int(req.ShareSessionEpoch))%len(slots)]
		f.turns[i] = f.entry(slot.TopicPartition)
		e := &f.entries[f.turns[i]]
		replica, err := f.resolve(e, kmsg.ACLOperationRead)
		e.slot = slot
		e.fetchErr = err
		if err == nil {
			e.share, e.fetchErr = f.session.Partition(replica)
		}
	}
}

// attempt acquires records if minBytes can be read. It reports whether the response is due, which
// it always is once there are records.
func (f *shareFetch) attempt(minBytes int64) (due bool) {
	f.renewal = sharepartition.Receipt{}
	if minBytes > 1 && f.readable() < minBytes {
		return f.failed()
	}
	fetch := sharepartition.Fetch{
		Demand: f.demand, Session: f.session, Settings: &f.settings, Received: f.request.Received,
		MaxBytes: int(f.maxBytes), MinOne: true,
	}
	loaded := false
	for _, i := range f.turns {
		if e := &f.entries[i]; e.fetchErr == nil && fetch.MaxRecords > 0 && fetch.MaxBytes > 0 {
			e.records, e.fetchErr = e.share.Acquire(&fetch)
			fetch.MaxRecords -= e.records.Count()
			fetch.MaxBytes -= e.records.Slice.Len
			fetch.MinOne = fetch.MinOne && e.records.Acquired == nil
			loaded = loaded || f.minBytes <= 0 && e.share.Loaded()
			f.renewal = cmp.Or(f.renewal, e.records.Renewal)
		}
	}
	return !fetch.MinOne || loaded && !f.renewal.Pending() || f.failed()
}

func (f *shareFetch) readable() (bytes int64) {
	for _, i := range f.turns {
		if e := &f.entries[i]; e.fetchErr == nil && bytes < f.minBytes {
			var n int64
			n, e.fetchErr = e.share.Readable(&f.settings)
			bytes += min(n, f.minBytes)
		}
	}
	return bytes
}

// failed reports whether the fetch's errors end the long poll.
func (f *shareFetch) failed() bool {
	failed := 0
	for _, i := range f.turns {
		err := f.entries[i].fetchErr
		if errors.Is(err, kerr.NotLeaderForPartition) {
			return true
		}
		if err != nil {
			failed++
		}
	}
	return failed == len(f.turns) || f.session.Ended()
}

// longPoll blocks until the response is due or the deadline passes.
func (f *shareFetch) longPoll(ctx context.Context) {
	w := partition.NewWaiter()
	f.watch(w, (*sharepartition.Partition).Watch)
	defer f.watch(w, (*sharepartition.Partition).Unwatch)
	timer := time.NewTimer(time.Until(f.deadline))
	defer timer.Stop()
	for !f.attempt(f.minBytes) {
		select {
		case <-w:
		case <-timer.C:
			if !f.attempt(0) && f.renewal.Pending() && f.renewal.Wait(ctx) == nil {
				f.attempt(0)
			}
			return
		case <-ctx.Done():
			return
		case <-f.request.Draining():
			return
		}
	}
}

func (f *shareFetch) watch(
	w partition.Waiter, method func(*sharepartition.Partition, partition.Waiter),
) {
	for _, i := range f.turns {
		if share := f.entries[i].share; share != nil {
			method(share, w)
		}
	}
}

// finish encodes the response, and applies the quota.
func (f *shareFetch) finish() kmsg.Response {
	f.AcquisitionLockTimeoutMillis = int32(f.settings.LockDuration.Milliseconds())
	f.parts = make([]part, 0, min(len(f.entries), fewEntries))
	for i := range f.entries {
		e := &f.entries[i]
		news := e.slot != nil && e.slot.Report(e.fetchErr != nil)
		if !news && len(e.acks) == 0 && e.records.Acquired == nil {
			continue
		}
		p := part{entry: e, fetch: f.outcome(e, e.fetchErr), ack: f.outcome(e, e.ackErr)}
		p.leader, p.leaderEpoch = f.hint(e, &f.leaders)
		f.parts = append(f.parts, p)
		if n := e.records.Slice.Len; n > 0 {
			f.d.Sent(e.topic, n)
		}
	}
	size := f.encode()
	if f.quota != nil {
		f.ThrottleMillis = int32(f.quota.ChargeSent(size, time.Now()).Milliseconds())
	}
	return &f.response
}

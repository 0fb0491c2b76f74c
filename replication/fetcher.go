package replication

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/sysmon"
	"oncelog/partition"
	"oncelog/protocol"
)

// maxDiskWorkers is the number of partitions of one response that may wait for an fsync at once.
const maxDiskWorkers = 16

// maxSilence is the time without a response after which the next ones count as delayed, for as
// long.
const maxSilence = 5 * time.Second

// listOffsetsVersion is the version of ListOffsets between brokers.
const listOffsetsVersion = 7

// A fetcher copies partitions from one leader. Except for inbox and wake, it is owned by its
// goroutine, which exits when no partition is left.
type fetcher struct {
	fetcherKey
	owner *Followers
	inbox []*assignment // given to or taken from this fetcher; guarded by Followers.mu
	wake  chan struct{} // capacity 1; a signal is dropped if one is pending

	log        *slog.Logger
	link       link
	session    session
	stream     stream    // if session.streams
	backoff    backoff   // of the connection
	assignedAt time.Time // of the latest new partition
	// answeredAt is the time of the last response. Until promptAt, responses may be old ones.
	answeredAt, promptAt time.Time
	req                  kmsg.FetchRequest
	resp                 kmsg.FetchResponse
}

func newFetcher(owner *Followers, key fetcherKey) *fetcher {
	f := &fetcher{
		fetcherKey: key, owner: owner, wake: make(chan struct{}, 1),
		log:     owner.options.Logger.With("leader", key.leader),
		session: session{slots: map[partitionKey]*slot{}},
		req:     kmsg.NewFetchRequest(),
	}
	f.link.options = &owner.options
	f.link.leader = key.leader
	f.link.clientID = fmt.Sprintf("broker-%d-fetcher-%d", owner.options.NodeID, key.kind)
	f.req.Version = fetchVersion
	f.req.ReplicaState.ID = owner.options.NodeID
	return f
}

func (f *fetcher) notifyLocked(a *assignment) {
	f.inbox = append(f.inbox, a)
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

func (f *fetcher) run() {
	defer f.link.close()
	for f.owner.ctx.Err() == nil && f.takeAssignments() {
		err := f.fetch()
		if err == nil || f.owner.ctx.Err() != nil {
			continue
		}
		f.session.reset()
		if errors.Is(err, errInterrupted) {
			continue
		}
		f.owner.metrics.errors.Inc()
		now := time.Now()
		delay, report := f.backoff.fail(now, f.setting("replica.fetch.backoff.ms"))
		if report {
			f.log.Warn("cannot fetch from the leader, retrying", "err", err)
		}
		f.sleep(now.Add(delay), nil)
	}
}

func (f *fetcher) setting(name string) time.Duration {
	return time.Duration(f.owner.options.Config().Int(name)) * time.Millisecond
}

// sleep blocks until the given time, a change of the assignments, or the close of cancel.
func (f *fetcher) sleep(until time.Time, cancel <-chan struct{}) {
	select {
	case <-cancel:
	case <-time.After(time.Until(until)):
	case <-f.wake:
	case <-f.owner.ctx.Done():
	}
}

// takeAssignments applies the inbox to the session. It reports false if the fetcher must exit.
func (f *fetcher) takeAssignments() bool {
	f.owner.mu.Lock()
	defer f.owner.mu.Unlock()
	for _, a := range f.inbox {
		if a.fetcher == f && f.kind != tailFetcher && f.owner.ctx.Err() == nil {
			if kind := f.owner.kindBehind(a.p); kind != f.kind {
				f.owner.placeLocked(a, fetcherKey{a.leader, kind})
			}
		}
		if a.fetcher != f {
			f.session.remove(a)
			continue
		}
		f.session.add(a)
		f.assignedAt = time.Now()
		f.backoff.since = time.Time{}
	}
	f.inbox = nil
	f.link.resume()
	if f.session.assigned > 0 || f.session.listed > 0 { // the leader must drop the session too
		return true
	}
	delete(f.owner.mu.fetchers, f.fetcherKey)
	return false
}

// fetch sends one request and applies its response. An error concerns all partitions.
func (f *fetcher) fetch() error {
	s := &f.session
	req := &f.req
	o := &f.owner.options
	if epoch := o.BrokerEpoch(); epoch != req.ReplicaState.Epoch || s.streams && !f.link.usable() {
		req.ReplicaState.Epoch = epoch
		if s.streams {
			f.link.close()
		}
		s.reset()
	}
	if err := f.link.connect(f.owner.ctx); err != nil {
		return err
	}
	s.resume(time.Now())
	cfg := o.Config()
	fresh := s.list(req, f.link.nextID(), int32(cfg.Int("replica.fetch.max.bytes")), f.position)
	req.MaxBytes = int32(cfg.Int("replica.fetch.response.max.bytes"))
	if s.streams {
		return f.continueStream()
	}
	if s.listed == 0 && len(req.ForgottenTopics) == 0 {
		f.sleep(s.nextRetry, nil)
		return nil
	}
	// A leader holds a long poll even if it does not know a partition yet, so a request with fresh
	// partitions does not wait.
	wait := time.Duration(0)
	if !fresh {
		wait = f.pollDuration()
	}
	req.MinBytes = int32(max(cfg.Int("replica.fetch.min.bytes"), 1)) // 0 makes MaxBytes strict
	f.askForStream()
	if f.kind == throttledFetcher {
		return f.exchangeThrottled(wait)
	}
	_, err := f.exchange(wait)
	return err
}

// exchangeThrottled is like exchange, but fetches only what the throttle grants and then waits for
// the next grant. Without a grant it still fetches, to exchange offsets with the leader.
func (f *fetcher) exchangeThrottled(wait time.Duration) error {
	throttle := f.owner.throttle
	g := throttle.Grant(f.leader)
	if g.Strict {
		f.req.MinBytes = 0
		f.req.MaxBytes = int32(g.Bytes)
		wait = 0
	} else {
		f.req.MaxBytes = min(f.req.MaxBytes, int32(g.Bytes))
	}
	bytes, err := f.exchange(min(wait, maxGrantWait))
	throttle.Spend(f.leader, g, bytes)
	if next := throttle.Grant(f.leader); err == nil && (next.Bytes == 0 || bytes == 0 && g.Strict) {
		until := time.Now().Add(next.Wait)
		if s := &f.session; len(s.waiting) > 0 && s.nextRetry.Before(until) {
			until = s.nextRetry // that partition may need no records to join the ISR
		}
		f.sleep(until, g.Changed)
	}
	return err
}

// exchange sends the request, which the leader may hold for wait, and applies the response. It
// returns the size of the records.
func (f *fetcher) exchange(wait time.Duration) (bytes int64, err error) {
	req := &f.req
	req.MaxWaitMillis = int32(wait.Milliseconds())
	if err := f.link.request(req, &f.resp, wait); err != nil {
		return 0, err
	}
	if err := kerr.ErrorForCode(f.resp.ErrorCode); err != nil {
		return 0, err
	}
	if f.backoff.logged {
		f.log.Info("fetching from the leader again")
	}
	f.backoff = backoff{}
	f.session.advance(f.resp.SessionID)
	bytes = recordBytes(&f.resp)
	f.stream = stream{consumed: bytes, sent: time.Now()}
	return bytes, f.applyResponse(f.link.lastID)
}

func recordBytes(resp *kmsg.FetchResponse) (bytes int64) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			bytes += int64(len(t.Partitions[i].RecordBatches))
		}
	}
	return bytes
}

// pollInterval returns the longest time from a request at now to the next. It is short after an
// assignment, when the leader may need another request to add the replica to the ISR.
func (f *fetcher) pollInterval(now time.Time) time.Duration {
	return min(f.setting("replica.fetch.wait.max.ms"), max(shortPoll, now.Sub(f.assignedAt)))
}

// pollDuration returns how long the leader may hold the next fetch.
func (f *fetcher) pollDuration() time.Duration {
	now := time.Now()
	wait := f.pollInterval(now)
	if len(f.session.waiting) > 0 {
		wait = min(wait, f.session.nextRetry.Sub(now)+time.Millisecond-1)
	}
	return max(0, wait).Truncate(time.Millisecond)
}

func (f *fetcher) position(x *slot) (partition.Position, bool) {
	at, err := x.follower.Position()
	if err != nil {
		f.suspend(x, err, time.Now())
	}
	return at, err == nil
}

// suspend backs off from a partition that has failed. A replica that is offline, removed or closed
// never recovers, so its assignment ends.
func (f *fetcher) suspend(x *slot, err error, now time.Time) {
	a := x.assignment
	if a.p.Err() != nil {
		f.owner.end(a)
	}
	f.owner.metrics.errors.Inc()
	delay, report := x.backoff.fail(now, f.setting("replica.fetch.backoff.ms"))
	if report {
		f.log.Warn("cannot replicate partition, retrying",
			"topic", a.p.Topic(), "partition", a.p.Index(), "epoch", a.epoch, "err", err)
	}
	f.session.suspend(x, now.Add(delay))
}

// An update is the response for one partition and the result of applying it.
type update struct {
	slot    *slot
	resp    *kmsg.FetchResponseTopicPartition
	admit   func(*partition.Partition, int) error // may be nil
	end     int64                                 // the log end offset after an append
	err     error
	delayed bool // the response may be seconds old
}

func (u *update) diverges() bool { return u.resp.DivergingEpoch.EndOffset >= 0 }

// appendMayBlock reports whether an append to x may wait for the disk. The first one needs an
// fsync. The update of a replica that is behind is large, and the last update of a reassignment
// syncs the log.
func (f *fetcher) appendMayBlock(x *slot) bool {
	return x.sent.End == x.sent.Start || f.kind != tailFetcher
}

// applyResponse applies the response to each partition. Truncations and appends that may block run
// concurrently.
func (f *fetcher) applyResponse(correlationID int32) error {
	var slow []update
	var outOfRange []*slot
	now := time.Now()
	if now.Sub(f.answeredAt) > maxSilence {
		f.promptAt = now.Add(maxSilence)
	}
	f.answeredAt = now
	for i := range f.resp.Topics {
		t := &f.resp.Topics[i]
		for j := range t.Partitions {
			u := update{resp: &t.Partitions[j], delayed: now.Before(f.promptAt)}
			u.slot = f.session.slots[partitionKey{t.TopicID, u.resp.Partition}]
			u.admit = f.owner.options.AdmitCopy
			switch x := u.slot; {
			case x == nil || x.assignment == nil || !x.retryAt.IsZero():
			case f.session.streams && !x.continues(correlationID):
			case u.resp.ErrorCode == kerr.OffsetOutOfRange.Code:
				outOfRange = f.addOutOfRange(outOfRange, x)
			case u.resp.ErrorCode != 0:
				f.suspend(x, kerr.ErrorForCode(u.resp.ErrorCode), now)
			case u.diverges(), len(u.resp.RecordBatches) > 0 && f.appendMayBlock(x):
				slow = append(slow, u)
			default:
				u.apply(now)
				outOfRange = f.finish(&u, now, outOfRange)
			}
		}
	}
	clear(f.resp.Topics) // The topics pin the link's buffer.
	if len(slow) > 0 {
		applyConcurrently(slow, now)
	}
	for i := range slow {
		outOfRange = f.finish(&slow[i], now, outOfRange)
	}
	if len(outOfRange) > 0 {
		return f.realign(outOfRange)
	}
	return nil
}

// addOutOfRange adds x to the partitions for realign, or passes it to a fetcher that can do that.
func (f *fetcher) addOutOfRange(slots []*slot, x *slot) []*slot {
	if f.session.streams { // A stream has no ListOffsets.
		f.leave(x, f.owner.kindBehind(x.assignment.p))
		return slots
	}
	return append(slots, x)
}

func (u *update) apply(now time.Time) {
	r := u.resp
	if u.diverges() {
		u.err = u.slot.follower.DivergedInGap(partition.EpochEnd{
			Epoch: r.DivergingEpoch.Epoch, EndOffset: r.DivergingEpoch.EndOffset,
		}, protocol.GapOf(r), now)
		if u.err == nil {
			u.err = u.slot.follower.DropUnmatched(r.LogStartOffset, now)
		}
		if u.err == partition.ErrNeedsTail {
			u.err = nil // The error recurs in the next fetch, from the new position.
		}
		return
	}
	got := partition.Fetched{
		Records: r.RecordBatches, HW: r.HighWatermark, LogStart: r.LogStartOffset,
		Removals: protocol.RemovalsOf(r),
	}
	var refused error
	if u.admit != nil && len(got.Records) > 0 {
		refused = u.admit(u.slot.assignment.p, len(got.Records))
		if refused != nil {
			got.Records = nil // the offsets still apply, and may let the replica shrink
			u.slot.assignment.p.Mirror().RemoveInterim()
		}
	}
	u.slot.follower.SetDelayed(u.delayed)
	u.end, u.err = u.slot.follower.Append(got, now)
	u.err = cmp.Or(u.err, refused)
}

func applyConcurrently(updates []update, now time.Time) {
	sysmon.Block()
	defer sysmon.Unblock()
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(len(updates), maxDiskWorkers) {
		workers.Go(func() {
			for i := next.Add(1); i <= int64(len(updates)); i = next.Add(1) {
				updates[i-1].apply(now)
			}
		})
	}
	workers.Wait()
}

// finish records the result of an update, and moves the partition to the fetcher that suits its
// lag or adds it to outOfRange.
func (f *fetcher) finish(u *update, now time.Time, outOfRange []*slot) []*slot {
	x := u.slot
	if u.err == partition.ErrNeedsTail {
		return f.addOutOfRange(outOfRange, x)
	}
	if u.err != nil {
		f.suspend(x, u.err, now)
		return outOfRange
	}
	x.backoff = backoff{}
	f.session.markDirty(x)
	x.next = u.resp.LastStableOffset
	x.fresh = f.session.streams && (u.diverges() || u.end != x.next)
	if u.diverges() {
		f.owner.metrics.truncations.Inc()
		return outOfRange
	}
	f.owner.metrics.fetchedBytes.Add(float64(len(u.resp.RecordBatches)))
	lag := max(0, u.resp.HighWatermark-u.end)
	x.assignment.lag.Store(lag)
	switch {
	case lag == 0 && f.kind != tailFetcher:
		f.leave(x, tailFetcher)
	case lag > 0 && f.kind == tailFetcher:
		f.leave(x, f.owner.kindBehind(x.assignment.p))
	}
	return outOfRange
}

// leave passes a partition to another fetcher. Later responses no longer apply to it.
func (f *fetcher) leave(x *slot, to fetcherKind) {
	a := x.assignment
	f.session.remove(a)
	f.owner.switchFetcher(a, f, to)
}

package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/sleep"
	"oncelog/partition"
)

const (
	// pollTime is how long the source may hold a fetch, and so how long a new partition waits.
	pollTime = 200 * time.Millisecond
	// A failure is retried after a quarter of the time that it has lasted, within these bounds.
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
	// Each new connection fetches the last batch of every partition. So one that keeps breaking
	// after its comparisons is retried less often.
	maxRepeatBackoff = time.Minute
	// graceTime is how long a failure that may end by itself is not reported. A partition that has
	// stopped is tried again at that interval.
	graceTime = 5 * time.Second
	// starveTime is how long a copy may get no records from a source that has some.
	starveTime = 20 * time.Second
	// Up to sharers partitions that are behind share a response. An append of largeAppend bytes
	// gets a goroutine.
	sharers     = 4
	largeAppend = 256 << 10
)

// A fetcher copies partitions from one broker of the source, as a consumer at read_uncommitted
// with a fetch session (KIP-227).
type fetcher struct {
	link    *link
	copier  *copier // its lock guards the progress of each copy
	address string
	targets chan []target // capacity 1; holds the latest list

	// witnessed has at least the slots that need a witness. It is guarded by copier.mu.
	witnessed map[*slot]bool

	// Owned by the copier's goroutine.
	assigned []target
	stop     context.CancelFunc

	// Owned by the fetcher's goroutine.
	conn         *conn
	connectionID int64 // see sourceSession
	published    sourceSession
	opened       time.Time // when it was dialed
	connected    time.Time // when it has first responded
	doubted      bool      // errors last, so conn may lead to another broker of the source
	slots        []*slot
	byID         map[slotKey]*slot
	moved        []*slot // since the last request
	session      int32
	sessionEpoch int32       // 0 if the next request lists all partitions
	nextRetry    time.Time   // of any slot; zero if none waits
	asked        time.Time   // when the last request was sent; its response may be that old
	answered     time.Time   // when the last response arrived
	woken        time.Time   // when a response last followed a long silence
	noted        time.Time   // when idle slots were last noted as caught up
	round        int64       // the last comparison that the director has asked for
	thinned      thinnedLogs // as of the last comparisons
	compares     bool        // the last request has a partition that is being compared
	turn         int
	behind       int // the partitions for which the last response had more
}

// A slotKey identifies a partition in a response. Before version 13, that has names instead of ids.
type slotKey struct {
	id    [16]byte
	name  string
	index int32
}

// A slot is a partition in a fetcher.
type slot struct {
	target
	follower  *partition.Follower // nil until the position is known
	end       int64
	lastEpoch int32 // of the last batch
	// staged takes the appends instead of the log, unless it is nil. end is then its end.
	staged          *partition.Replacement
	comparison      *comparison // nil once the source is known to have what was copied
	comparesPartial bool        // a difference concerns only the partial copy
	// The start of a log whose history is not known to be the source's, or 0.
	doubtedBelow int64
	compareBytes int64 // limits the next response of the comparison
	advanced     bool  // a batch was appended since the comparison
	// unchecked omits lastEpoch from requests, until the next batch shows whether the logs differ.
	unchecked bool
	atEnd     bool      // the last response had nothing beyond end
	failing   time.Time // since when; zero if it is not
	adopted   time.Time // when the fetcher has got it
	fed       time.Time // when it last got records, had them all, or found its position
	located   time.Time // when it last found its position
	retryAt   time.Time // zero unless it is out of the session

	// Of the response that is being applied, which might list it twice.
	applied bool
	err     error
}

func (f *fetcher) run(ctx context.Context) {
	defer func() { f.conn.close() }()
	defer f.publishSession(false)
	compared := false // the last fetch that succeeded had a comparison
	for failing := (time.Time{}); ctx.Err() == nil; {
		select {
		case list := <-f.targets:
			f.adopt(list)
		default:
		}
		err := f.fetch(ctx)
		if err == nil || ctx.Err() != nil {
			if !f.compares { // A comparison that succeeds does not end a failure.
				failing = time.Time{}
			}
			compared = f.compares
			continue
		}
		if failing.IsZero() {
			failing = time.Now()
		}
		f.sessionEpoch = 0
		f.publishSession(false)
		f.copier.refresh()
		for _, x := range f.slots {
			x.atEnd = false
			f.report(x, failing, err)
		}
		wait := backoff(failing)
		if compared {
			wait = max(wait, min(time.Since(failing)/4, maxRepeatBackoff))
		}
		compared = false
		sleep.For(ctx, wait)
	}
}

func backoff(since time.Time) time.Duration {
	return min(max(time.Since(since)/4, minBackoff), maxBackoff)
}

func (f *fetcher) adopt(list []target) {
	old := f.byID
	f.slots = nil
	f.byID = map[slotKey]*slot{}
	f.sessionEpoch = 0
	for _, t := range list {
		k := slotKey{id: t.replica.TopicID(), index: t.replica.Index()}
		x := old[k]
		if x == nil || x.target != t {
			x = &slot{target: t, adopted: time.Now()}
		}
		f.slots = append(f.slots, x)
		f.byID[k] = x
		f.byID[slotKey{name: t.replica.Topic(), index: k.index}] = x
	}
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	f.witnessed = map[*slot]bool{}
	for _, x := range f.slots {
		f.witnessed[x] = true
	}
}

// fetch sends one request and applies its response. An error concerns all partitions.
func (f *fetcher) fetch(ctx context.Context) (err error) {
	if err := f.copier.checkDirected(); err != nil {
		return err
	}
	if f.link.memory().Paused {
		return errBypassed
	}
	// An old connection may lead to the original of a copy that has taken over the address.
	if round := f.copier.round.Load(); !f.conn.usable() || f.doubted || round != f.round {
		f.round = round
		f.conn.close()
		f.doubted = false
		f.opened = time.Now()
		f.connectionID = rand.Int64()
		f.restartAll()
		f.conn, err = f.link.source.connect(ctx, f.address)
		if err != nil {
			return err
		}
		f.conn.reuse = true
		f.connected = time.Now()
	}
	if thinned := f.link.memory().Thinned; !maps.EqualFunc(thinned, f.thinned, maps.Equal) {
		f.thinned = thinned
		f.restartAll()
	}
	f.asked = time.Now()
	if err := f.fetchWitnesses(ctx, f.asked); err != nil {
		return err
	}
	req := f.request(f.asked)
	isIdle := f.sessionEpoch == 0 && len(req.Topics) == 0
	f.publishSession(!isIdle)
	if isIdle {
		sleep.For(ctx, min(time.Until(f.nextRetry), pollTime))
		return nil
	}
	resp, err := req.RequestWith(ctx, f.conn)
	if err == nil {
		err = cmp.Or(kerr.ErrorForCode(resp.ErrorCode), f.copier.checkGate())
	}
	if err != nil {
		return err
	}
	if f.copier.round.Load() != f.round { // The director no longer trusts this connection.
		return nil
	}
	if f.answered.Before(f.connected) {
		f.copier.noteConnected(f.connected)
	}
	f.session = resp.SessionID
	f.sessionEpoch = f.sessionEpoch%math.MaxInt32 + 1
	if f.session == 0 {
		f.sessionEpoch = 0
	}
	f.publishSession(true)
	now := time.Now()
	if !f.answered.IsZero() && now.Sub(f.answered) > starveTime {
		f.woken = now
	}
	f.answered = now
	outOfRange := f.applyAll(resp, now)
	if resp.ThrottleMillis <= 0 { // Otherwise the response is empty.
		f.noteIdle(now)
	}
	awaitThrottle(ctx, resp)
	return f.realign(ctx, outOfRange)
}

// awaitThrottle waits for as long as the broker reads no request, because of a quota.
func awaitThrottle(ctx context.Context, resp *kmsg.FetchResponse) {
	if resp.ThrottleMillis > 0 {
		sleep.For(ctx, min(time.Duration(resp.ThrottleMillis)*time.Millisecond, time.Minute))
	}
}

// applyAll applies a response, except to the partitions that are out of range. Large appends run
// concurrently, because writing takes most of a copy's time.
func (f *fetcher) applyAll(resp *kmsg.FetchResponse, now time.Time) (outOfRange []*slot) {
	var appending sync.WaitGroup
	var applied []*slot
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			x := f.byID[slotKey{t.TopicID, t.Topic, p.Partition}]
			switch {
			case x == nil || x.applied || x.follower == nil:
				continue
			case p.ErrorCode == kerr.OffsetOutOfRange.Code:
				x.atEnd = false
				outOfRange = append(outOfRange, x)
				continue
			case len(p.RecordBatches) >= largeAppend:
				appending.Go(func() { x.err = f.apply(x, p, now) })
			default:
				x.err = f.apply(x, p, now)
			}
			x.applied = true
			applied = append(applied, x)
		}
	}
	appending.Wait()
	f.behind = 0
	for _, x := range applied {
		f.finish(x, x.err, now)
		if x.err == nil && !x.atEnd && x.comparison == nil {
			f.behind++
		}
		x.applied = false
	}
	return outOfRange
}

// request lists the partitions that have moved, or all if the session lacks or has a wrong one.
func (f *fetcher) request(now time.Time) *kmsg.FetchRequest {
	if !f.nextRetry.IsZero() && !now.Before(f.nextRetry) {
		f.sessionEpoch = 0
	}
	req := kmsg.NewPtrFetchRequest()
	req.SessionID = f.session
	req.SessionEpoch = f.sessionEpoch
	req.MinBytes = 1
	req.MaxWaitMillis = int32(pollTime.Milliseconds())
	req.MaxBytes = int32(min(f.link.node.Limit("replica.fetch.response.max.bytes"),
		maxResponseBytes/2))
	listed := f.moved
	f.compares = false
	if f.sessionEpoch == 0 && len(f.slots) > 0 {
		// Without a session, the first partitions could starve the others.
		f.turn = (f.turn + 1) % len(f.slots)
		f.nextRetry = time.Time{}
		listed = slices.Concat(f.slots[f.turn:], f.slots[:f.turn])
	}
	for _, x := range listed {
		if !f.resume(x, now) {
			continue
		}
		if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != x.replica.TopicID() {
			req.Topics = append(req.Topics,
				kmsg.FetchRequestTopic{Topic: x.replica.Topic(), TopicID: x.replica.TopicID()})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = x.replica.Index()
		p.CurrentLeaderEpoch = x.sourceEpoch
		p.PartitionMaxBytes = req.MaxBytes / int32(min(max(f.behind, 1), sharers))
		p.FetchOffset = x.end
		if x.comparison != nil {
			f.compares = true
			p.FetchOffset = x.comparison.offset()
			p.PartitionMaxBytes = int32(min(int64(req.MaxBytes), x.compareBytes))
		}
		if !x.unchecked && p.FetchOffset == x.end {
			p.LastFetchedEpoch = x.lastEpoch
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	f.moved = f.moved[:0]
	return req
}

// resume reports whether a partition is to be fetched, and finds its position if necessary.
func (f *fetcher) resume(x *slot, now time.Time) bool {
	if x.follower == nil && !now.Before(x.retryAt) {
		if err := f.locate(x); err == nil {
			x.retryAt = time.Time{}
			x.fed = now
			x.located = now
		} else {
			f.finish(x, err, now)
		}
	}
	if x.follower == nil && (f.nextRetry.IsZero() || x.retryAt.Before(f.nextRetry)) {
		f.nextRetry = x.retryAt
	}
	return x.follower != nil
}

// finish records the outcome of a partition. After an error it leaves the session for a while.
func (f *fetcher) finish(x *slot, err error, now time.Time) {
	if err == nil {
		if x.atEnd || x.advanced { // A comparison that succeeds does not end a failure.
			x.failing = time.Time{}
		}
		f.moved = append(f.moved, x)
		return
	}
	if x.failing.IsZero() {
		x.failing = now
	}
	x.follower = nil
	x.atEnd = false
	x.retryAt = now.Add(backoff(x.failing))
	f.sessionEpoch = 0
	if errors.As(err, new(stopError)) {
		x.retryAt = now.Add(graceTime)
	} else if failure, ok := errors.AsType[sourceError](err); ok {
		f.doubted = f.doubted || failure.suggestsOtherBroker() &&
			min(now.Sub(x.failing), now.Sub(f.opened)) > maxRefresh
		f.copier.refresh()
	}
	f.report(x, x.failing, err)
}

// report makes an error the problem of a partition, unless it is recent and may end by itself.
func (f *fetcher) report(x *slot, since time.Time, err error) {
	stopped := errors.As(err, new(stopError))
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	if !stopped && (x.stopped || err == errInstalling || time.Since(since) < graceTime) {
		return
	}
	if stopped && !x.stopped {
		f.link.log.Error("the copy of a partition has stopped",
			"topic", x.replica.Topic(), "partition", x.replica.Index(), "err", err)
	}
	x.problem = err.Error()
	x.stopped = stopped
	if errors.As(err, new(divergence)) {
		x.diverged = true
		x.proven = false
	}
}

// noteIdle notes that the partitions which an incremental response has left out are caught up, or
// starve.
func (f *fetcher) noteIdle(now time.Time) {
	if now.Sub(f.noted) < pollTime/2 {
		return
	}
	f.noted = now
	for _, x := range f.slots {
		if x.follower != nil && x.isOutdated() {
			f.finish(x, errInstalling, now)
		}
	}
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	for _, x := range f.slots {
		if x.atEnd {
			f.noteCaughtUpLocked(x, now)
		} else if x.follower != nil && !x.stopped && now.Sub(x.fed) > starveTime {
			x.advanced = false
			x.problem = fmt.Sprintf("the source sends none of its records from offset %d on; if "+
				"they are tiered, its bucket may be unavailable", x.end)
		}
	}
}

// realign handles OFFSET_OUT_OF_RANGE. A log restarts at the source's start if that has passed it.
func (f *fetcher) realign(ctx context.Context, slots []*slot) error {
	if len(slots) == 0 {
		return nil
	}
	req := &kmsg.ListOffsetsRequest{ReplicaID: asConsumer}
	for _, x := range slots {
		addLookup(req, x.replica.Topic(), x.replica.Index(), x.sourceEpoch, earliest)
	}
	resp, err := req.RequestWith(ctx, f.conn)
	if err != nil {
		return err
	}
	starts := map[*slot]kmsg.ListOffsetsResponseTopicPartition{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			starts[f.byID[slotKey{name: t.Topic, index: p.Partition}]] = p
		}
	}
	now := time.Now()
	for _, x := range slots {
		if start, listed := starts[x]; !listed {
			f.finish(x, errors.New("the source does not report its start"), now)
		} else if x.follower != nil {
			f.finish(x, f.alignWith(x, start, now), now)
		}
	}
	return nil
}

// alignWith takes the source's start for a partition whose fetch was out of range.
func (f *fetcher) alignWith(
	x *slot, start kmsg.ListOffsetsResponseTopicPartition, now time.Time,
) error {
	if err := kerr.ErrorForCode(start.ErrorCode); err != nil {
		return sourceError{err}
	}
	if x.comparison == nil {
		return f.skipTo(x, start.Offset, now)
	}
	done, err := x.comparison.outOfRange(start.Offset)
	// An incremental response would leave out a partition that is idle.
	f.sessionEpoch = 0
	return f.afterComparing(x, done, err)
}

package dataapi

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
)

// errorPause limits the rate of a client that repeats a failed fetch at once, as franz-go does.
const errorPause = 20 * time.Millisecond

// ignoresError reports whether a consumer has changed nothing in its session, and gets errors but
// no records.
func (f *fetchOp) ignoresError(req *kmsg.FetchRequest) (failed bool) {
	if f.fromFollower() || req.SessionEpoch <= 0 || len(req.Topics) > 0 {
		return false
	}
	for i := range f.Entries {
		if f.Entries[i].Result.Slice.Len > 0 {
			return false
		}
		failed = failed || f.Entries[i].ErrorCode != 0
	}
	return failed
}

// pause waits for errorPause, within the request's limit.
func (f *fetchOp) pause(ctx context.Context) {
	timer := f.PollTimer(min(errorPause, time.Until(f.params.deadline)))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// ready reports whether the results can be sent without waiting for more records.
func (f *fetchOp) ready() bool {
	if f.params.probes && f.awaitsTier() {
		return false
	}
	subscribed := f.Subscription() != nil
	readable := subscribed
	bytes := int64(0)
	for i := range f.Entries {
		e := &f.Entries[i]
		if e.Unresolved && !subscribed {
			continue
		}
		readable = true
		if e.ErrorCode != 0 || e.Result.Diverging != nil || e.Redirected ||
			e.Result.Tiered && !e.Result.Pending {
			return true
		}
		bytes += int64(e.Result.Slice.Len)
	}
	return !readable || bytes >= f.params.minBytes && (bytes > 0 || !f.awaitsTier()) ||
		f.moved || f.Overdue()
}

// watch registers w with the partitions, using one of their methods.
func (f *fetchOp) watch(w partition.Waiter, method func(*partition.Partition, partition.Waiter)) {
	for i := range f.Entries {
		if e := &f.Entries[i]; !e.Unresolved {
			method(e.Replica, w)
		}
	}
}

// longPoll blocks until the fetch is ready, its deadline passes, or a follower's next request in
// the session supersedes it.
func (f *fetchOp) longPoll(ctx context.Context) {
	w := f.Subscription()
	if w == nil {
		w = partition.NewWaiter()
		if f.params.isolation == partition.ReadLogEnd {
			f.watch(w, (*partition.Partition).Watch)
		} else {
			f.watch(w, (*partition.Partition).WatchCommitted)
		}
		defer f.watch(w, (*partition.Partition).Unwatch)
	}
	timer := f.PollTimer(time.Until(f.params.deadline))
	defer timer.Stop()
	for {
		changed, superseded := f.Refresh()
		if superseded {
			f.follower.spent = 0 // the records have been released
			return
		}
		if changed || f.follower.throttled || f.mayBeReady() {
			f.read(true)
			if f.ready() {
				return
			}
			f.ReleaseRecords()
		}
		granted, reconfigured := f.throttleWait()
		select {
		case <-w:
			continue
		case <-granted:
			continue
		case <-reconfigured:
			continue
		case <-timer.C:
		case <-ctx.Done():
		case <-f.request.Draining():
		}
		f.read(true)
		return
	}
}

// mayBeReady reports, without reading records, whether another read could make the fetch ready. It
// relies on the results of the previous read.
func (f *fetchOp) mayBeReady() bool {
	bytes := int64(0)
	for i := range f.Entries {
		e := &f.Entries[i]
		if e.Unresolved {
			continue
		}
		o := e.Replica.Offsets()
		if e.Replica.Err() != nil || o.LeaderEpoch != e.Result.LeaderEpoch || e.Offset < o.Start ||
			e.Offset > o.End {
			return true
		}
		if e.Offset == o.End {
			continue // the common case
		}
		bytes += min(e.Replica.Readable(e.Offset, f.params.isolation), int64(e.MaxBytes))
		if bytes >= f.params.minBytes {
			return true
		}
	}
	return false
}

// awaitsTier reports whether records are being downloaded that the response waits for.
func (f *fetchOp) awaitsTier() (pending bool) {
	for i := range f.Entries {
		if f.Entries[i].Result.Slice.Len > 0 && !f.params.probes {
			return false
		}
		pending = pending || f.Entries[i].Result.Pending
	}
	return pending
}

package mirror

import (
	"slices"
	"sync/atomic"
	"time"

	"oncelog/partition"
)

// A gap may have held a tombstone or a marker for records that were copied before. These rules
// decide whether the source can have removed one already.

// minRetention is the least time for which a copy relies on the source to keep a tombstone.
const minRetention = 500 * time.Millisecond

// A lowestRetention is the lowest delete.retention.ms since a copy has begun or caught up. An
// operator may lower the setting only for a while, to purge tombstones.
type lowestRetention struct{ millis atomic.Int64 }

func (r *lowestRetention) note(millis int64) int64 {
	for {
		old := r.millis.Load()
		lowest := min(old, millis)
		if r.millis.CompareAndSwap(old, lowest) {
			return lowest
		}
	}
}

// reset forgets the earlier values, because the copy cannot have missed a removal.
func (r *lowestRetention) reset(millis int64) { r.millis.Store(millis) }

// sourceRetention returns the source's delete.retention.ms. During a postponement, the topic's own
// may be higher.
func (l *link) sourceRetention(replica *partition.Partition) int64 {
	millis := replica.Config().DeleteRetentionMs
	if postponed := l.memory().Postponed; len(postponed) > 0 {
		if p := postponed[keyOf(replica.TopicID(), 0).Topic]; p != nil {
			return min(millis, p.TombstoneMillis)
		}
	}
	return millis
}

// distrustRetentionLocked makes the copies of some topics expect a removal in their next gap.
func (c *copier) distrustRetentionLocked(topicIDs []string) {
	if len(topicIDs) == 0 {
		return
	}
	sorted := slices.Sorted(slices.Values(topicIDs))
	for k, p := range c.copies {
		if _, found := slices.BinarySearch(sorted, k.Topic); found {
			p.retention.millis.Store(0)
			p.readyRetention.millis.Store(0)
			p.partialRetention.millis.Store(0)
		}
	}
}

// mayMissRemovals reports whether the source may have removed a tombstone or a marker for records
// that were copied. It keeps those for delete.retention.ms from the start of a compaction, of which
// half is left for that compaction and for the clocks. The caller has seen a gap, which shows a
// compaction whatever the cleanup.policy is now.
func (f *fetcher) mayMissRemovals(retentionMillis int64, now time.Time, known ...time.Time) bool {
	for _, t := range append(known, f.link.node.Image().Mirror().Began) {
		if age := now.Sub(t); age < minRetention || age.Milliseconds() < retentionMillis/2 {
			return false
		}
	}
	return true
}

// hasLostSight reports whether a compacted copy was last caught up before an interruption. The
// source may have had a lower delete.retention.ms meanwhile.
func (f *fetcher) hasLostSight(x *slot, now, current, complete time.Time, caughtUp bool) bool {
	if !caughtUp && !current.IsZero() {
		return f.restartsAfterOutage(x, current)
	}
	recent := func(t time.Time) bool {
		return !t.Before(x.located) && !t.Before(f.woken) || now.Sub(t) < minRetention
	}
	return !recent(current) && !recent(complete)
}

// outages decides the same for a copy that has never caught up. Such a copy has gaps anyway, and
// would never end if each outage began it again. So each time, it tolerates outages that are eight
// times as long. Its methods are pure.
type outages struct {
	last     time.Time // the start of the last outage that was too long
	restarts int
}

// note takes the time between two responses that a new connection or a silence has separated.
func (o *outages) note(from, to time.Time) {
	if to.Sub(from) > minRetention<<min(3*o.restarts, 30) {
		o.last = from
	}
}

// restart reports whether a copy must begin again at a gap, and counts that.
func (o *outages) restart(began time.Time) bool {
	if began.After(o.last) {
		return false
	}
	o.restarts++
	return true
}

// noteOutage is called for each response, before it is applied.
func (f *fetcher) noteOutage(x *slot, now time.Time) {
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	if x.heard.Before(f.opened) || x.heard.Before(f.woken) {
		x.outages.note(x.heard, now)
	} else if x.heard.Before(x.located) { // The error may have hidden the topic's settings too.
		x.outages.note(latestOf(x.heard, x.installed), now)
	}
}

func (f *fetcher) restartsAfterOutage(x *slot, began time.Time) bool {
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	return x.outages.restart(began)
}

func latestOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

package mirror

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
)

// A compacted log that may have missed tombstones is copied again, into a partition.Replacement.
// That replaces the log once it has caught up. The consistent point is lost then, so it also waits
// while other partitions lag.

// minRetention is the least time for which a copy relies on the source to keep a tombstone.
const minRetention = 500 * time.Millisecond

var (
	errInstalling  = errors.New("its log is being replaced with a new copy")
	errBeginsAgain = errors.New("its new copy begins again")
)

// mayMissRemovals reports whether the source may have removed a tombstone or a marker for records
// that were copied. It keeps those for delete.retention.ms from the start of a compaction, of which
// half is left for that compaction and for the clocks. The caller has seen a gap, which shows a
// compaction whatever the cleanup.policy is now.
func (f *fetcher) mayMissRemovals(x *slot, now time.Time, known ...time.Time) bool {
	retention := x.noteRetention()
	for _, t := range append(known, f.link.node.Image().Mirror().Began) {
		if age := now.Sub(t); age < minRetention || age.Milliseconds() < retention/2 {
			return false
		}
	}
	return true
}

// noteRetention returns the lowest delete.retention.ms that counts for the copy. An operator may
// lower the setting only for a while, to purge tombstones.
func (p *progress) noteRetention() int64 {
	for {
		old := p.lowestRetention.Load()
		lowest := min(old, p.replica.Config().DeleteRetentionMs)
		if p.lowestRetention.CompareAndSwap(old, lowest) {
			return lowest
		}
	}
}

// resetRetention forgets the earlier values, because the copy cannot have missed a removal.
func (p *progress) resetRetention() {
	p.lowestRetention.Store(p.replica.Config().DeleteRetentionMs)
}

// hasLostSight reports whether a compacted copy was last caught up before an interruption. The
// source may have had a lower delete.retention.ms meanwhile. A copy that has begun in this leader
// epoch and never caught up is exempt, because each failure of the link would begin it again.
func (f *fetcher) hasLostSight(x *slot, now, current, complete time.Time, caughtUp bool) bool {
	if !caughtUp && !current.IsZero() {
		return false
	}
	recent := func(t time.Time) bool {
		return !t.Before(x.located) && !t.Before(f.woken) || now.Sub(t) < minRetention
	}
	return !recent(current) && !recent(complete)
}

const compactedEnd = "has compacted its end"

// beginRecopyLocked makes the next fetch begin a new copy at the source's start. why says what the
// source has done.
func (f *fetcher) beginRecopyLocked(x *slot, start, horizon int64, why string) {
	f.link.log.Warn("copying a compacted partition again, because the source "+why,
		"topic", x.replica.Topic(), "partition", x.replica.Index(), "end", x.end)
	x.end = max(start, 0)
	x.lastEpoch = -1
	x.atEnd = false
	x.comparesStaged = true
	x.staged = x.replica.Mirror().NewReplacement(x.epoch, x.end, horizon)
	x.replacement.Store(x.staged)
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	x.resetRetention()
	x.vouched = false
	x.ready = false
}

// stageLocked appends to the new copy.
func (f *fetcher) stageLocked(
	x *slot, p *kmsg.FetchResponseTopicPartition, found inspection, now time.Time,
) error {
	f.copier.mu.Lock()
	x.ready = x.ready && !found.lacksReason(p) // A copy that waits must then catch up again.
	if x.staged.Last() == nil {
		x.stagedCurrent = f.asked
	}
	current := x.stagedCurrent
	f.copier.mu.Unlock()
	if found.gapEnd > 0 && x.staged.Last() != nil && f.mayMissRemovals(x, now, current) {
		x.abandonLocked()
		return stopf("it cannot be copied within half of its delete.retention.ms: " +
			"raise that on the source")
	}
	if err := x.staged.Append(p.RecordBatches[:found.bytes]); err != nil {
		x.abandonLocked()
		return err
	}
	x.end = x.staged.End()
	x.lastEpoch = x.staged.Last().Header().LeaderEpoch
	return nil
}

// abandon gives up the new copy, and returns cause.
func (x *slot) abandon(cause error) error {
	x.writing.Lock()
	defer x.writing.Unlock()
	x.abandonLocked()
	return cause
}

func (x *slot) abandonLocked() {
	x.replacement.CompareAndSwap(x.staged, nil)
	x.staged = nil
	x.comparesStaged = false
}

// isOutdated reports whether the slot's position is not that of the copy which takes the appends.
func (x *slot) isOutdated() bool { return x.installing.Load() || x.staged != x.replacement.Load() }

// install replaces the logs whose new copies are complete, until ctx is done. It does not need the
// source.
func (c *copier) install(ctx context.Context) {
	for retry := (<-chan time.Time)(nil); ; {
		select {
		case <-c.installable:
		case <-retry:
		case <-ctx.Done():
			return
		}
		retry = nil
		for _, p := range c.dueForInstall() {
			err := c.installOne(ctx, p)
			if err != nil {
				retry = time.After(maxBackoff)
			}
			c.mu.Lock()
			p.installErr = err
			c.mu.Unlock()
		}
	}
}

// noteInstallable wakes install. It does not block.
func (c *copier) noteInstallable() {
	select {
	case c.installable <- struct{}{}:
	default:
	}
}

func (c *copier) dueForInstall() (due []*progress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.copies {
		if p.installing.Load() || p.ready && !c.hold {
			due = append(due, p)
		}
	}
	return due
}

func (c *copier) installOne(ctx context.Context, p *progress) error {
	if err := c.commitReplacement(p); err != nil || !p.installing.Load() {
		return err
	}
	if err := p.replica.Mirror().Replace(ctx, p.epoch); err != nil {
		return err
	}
	p.installing.Store(false)
	return nil
}

// commitReplacement ends the appends to a new copy, if the copy is still complete.
func (c *copier) commitReplacement(p *progress) error {
	p.writing.Lock()
	defer p.writing.Unlock()
	c.mu.Lock()
	ready := p.ready && p.replacement.Load() != nil
	p.ready = false
	c.mu.Unlock()
	if !ready {
		return nil
	}
	p.installing.Store(true) // Replace finds out whether a failed commit has taken effect.
	if err := p.replacement.Swap(nil).Commit(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p.current = p.stagedCurrent
	p.horizon = 0 // The new copy has a horizon of its own, which may be lower.
	p.vouched = true
	return nil
}

// expireReplacement removes the files of a new copy that is not needed. p is nil unless this node
// leads the replica.
func expireReplacement(replica *partition.Partition, p *progress) {
	if p != nil {
		if !p.writing.TryLock() {
			return
		}
		defer p.writing.Unlock()
		if p.replacement.Load() != nil || p.installing.Load() {
			return
		}
	}
	_ = replica.Mirror().ExpireReplacement() // The next poll repeats it.
}

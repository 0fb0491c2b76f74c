package mirror

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
)

// A compacted log that may have missed tombstones is copied again, into a partition.Replacement.
// Once that has caught up, it is ready. Until its install (install.go), a ready copy stands in for
// the log: it is durable, takes the appends, is compared with the source, and can be copied again.

var (
	errInstalling  = errors.New("its log is being replaced with a new copy")
	errBeginsAgain = errors.New("its new copy begins again")
)

const compactedEnd = "has compacted its end"

// beginRecopyLocked makes the next fetch begin a new copy at the source's start. why says what the
// source has done.
func (f *fetcher) beginRecopyLocked(x *slot, start int64, why string) {
	f.link.log.Warn("copying a compacted partition again, because the source "+why,
		"topic", x.replica.Topic(), "partition", x.replica.Index(), "end", x.end)
	x.end = max(start, 0)
	x.lastEpoch = -1
	x.atEnd = false
	x.comparesPartial = true
	x.staged = x.replica.Mirror().NewReplacement(x.epoch, x.end)
	x.replacement.Store(x.staged)
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	x.vouched = false
	x.agreed = false
}

// isPartial reports whether the slot appends to a new copy that is not ready.
func (x *slot) isPartial() bool { return x.staged != nil && x.staged != x.ready.Load() }

// stageLocked appends to the new copy.
func (f *fetcher) stageLocked(
	x *slot, p *kmsg.FetchResponseTopicPartition, found inspection, now time.Time,
) error {
	switch {
	case x.end != x.staged.End():
		return errors.New("another broker of the source has continued its new copy")
	case x.staged.Last() == nil:
		x.partialBegan = f.asked
		x.partialRetention.reset(f.link.sourceRetention(x.replica))
	case found.gapEnd == 0:
	case !x.isPartial(), f.restartsAfterOutage(x, x.partialBegan):
		f.beginRecopyLocked(x, p.LogStartOffset, compactedEnd)
		return nil
	case f.mayMissRemovals(x.partialRetention.note(f.link.sourceRetention(x.replica)), now,
		x.partialBegan):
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

// complete makes a partial copy that has caught up ready, unless it is too short.
func (f *fetcher) complete(x *slot) error {
	x.writing.Lock()
	defer x.writing.Unlock()
	earlier := x.ready.Load()
	switch {
	case x.isOutdated(), !x.isPartial(), x.end != x.staged.End():
		return errInstalling
	case x.staged.Last() == nil, x.end <= x.replica.Offsets().End:
		return nil // The followers would not notice the new copy, because they would get no batch.
	case earlier != nil && x.end < earlier.End():
		return nil
	}
	if err := x.staged.Complete(); err != nil {
		f.copier.reload(x.progress)
		return err
	}
	x.ready.Store(x.staged)
	x.comparesPartial = false
	return nil
}

// abandon gives up the partial copy, and returns cause.
func (x *slot) abandon(cause error) error {
	x.writing.Lock()
	defer x.writing.Unlock()
	x.abandonLocked()
	return cause
}

func (x *slot) abandonLocked() {
	ready := x.ready.Load()
	x.replacement.CompareAndSwap(x.staged, ready)
	x.staged = ready
	x.comparesPartial = false
}

// isOutdated reports whether the slot's position is not that of the copy which takes the appends.
func (x *slot) isOutdated() bool { return x.installing.Load() || x.staged != x.replacement.Load() }

// useLocked makes a ready copy take the appends, or the log if ready is nil.
func (p *progress) useLocked(ready *partition.Replacement) {
	p.ready.Store(ready)
	p.replacement.Store(ready)
}

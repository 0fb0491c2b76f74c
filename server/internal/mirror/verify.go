package mirror

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
)

// A fetcher compares the end of a copy with the source before it appends: on each new connection,
// after each error, and when the director asks for it.

// A divergence means that the source has lost records of the copy. It lasts until the source has
// the copy's last batch again.
type divergence struct{ stopError }

func (d divergence) Unwrap() error { return d.stopError }

func diverged(offset int64) error {
	return divergence{stopError{fmt.Errorf("the source no longer has what was copied below offset "+
		"%d, as after an unclean election or a restore; the mirror keeps its records", offset)}}
}

// errGap is no divergence, because each comparison finds it again. So the source's cleanup.policy
// is still copied, and ends the stop if it explains the gap.
var errGap = stopf("the source lacks the last batch that was copied, although the topic is not " +
	"compacted; the mirror keeps its records")

// restartAll makes every partition find its position, and so compare it.
func (f *fetcher) restartAll() {
	f.sessionEpoch = 0
	for _, x := range f.slots {
		x.follower = nil
		x.atEnd = false
	}
}

// locate finds the position of a partition, and begins its comparison.
func (f *fetcher) locate(x *slot) error {
	x.writing.Lock()
	defer x.writing.Unlock()
	if x.installing.Load() {
		return errInstalling
	}
	follower := x.replica.Mirror().Follower(x.epoch)
	at, err := follower.Position()
	if err != nil {
		return err
	}
	x.follower = follower
	x.staged = x.replacement.Load()
	x.end = at.End
	x.lastEpoch = at.LastEpoch
	x.advanced = false
	x.doubtedBelow = x.replica.Offsets().Start
	x.comparesPartial = false
	if ready := x.ready.Load(); ready != nil {
		return f.compareNewCopyLocked(x, ready, ready.Start())
	}
	return f.beginLocked(x, newComparison(x.doubtedBelow, x.end, x.replica.Batches))
}

// compareNewCopyLocked moves the slot to the end of a new copy, and begins to compare the offsets
// from the given one on.
func (f *fetcher) compareNewCopyLocked(x *slot, r *partition.Replacement, from int64) error {
	x.end = r.End()
	x.lastEpoch = r.Last().Header().LeaderEpoch
	return f.beginLocked(x, newComparison(from, x.end, r.Batches()))
}

// beginLocked begins a comparison, which is nil if there is nothing to compare.
func (f *fetcher) beginLocked(x *slot, c *comparison) error {
	x.comparison = c
	if c == nil {
		return f.concludeLocked(x)
	}
	x.compareBytes = 1 // The first response is limited to the batch that it should hold.
	for b, err := range c.own(x.end - 1) {
		x.compareBytes += int64(len(b))
		return err
	}
	return nil
}

// compare applies the response to a fetch of a comparison.
func (f *fetcher) compare(x *slot, p *kmsg.FetchResponseTopicPartition, now time.Time) error {
	x.comparison.raiseStart(p.LogStartOffset)
	done, err := x.comparison.step(p.RecordBatches, p.HighWatermark)
	x.compareBytes = min(4*x.compareBytes, maxResponseBytes)
	err = f.afterComparing(x, done, err)
	if err == nil {
		err = x.checkStart(p.LogStartOffset)
	}
	if x.comparison == nil && err == nil {
		return f.noteResponse(x, p, now)
	}
	return err
}

// afterComparing takes the outcome of a step of a comparison.
func (f *fetcher) afterComparing(x *slot, done bool, err error) error {
	switch {
	case x.comparesPartial && (errors.Is(err, errDiffers) || done && !x.comparison.proves()):
		return x.abandon(errBeginsAgain)
	case errors.Is(err, errDiffers):
		return diverged(x.end)
	case err != nil:
		return fmt.Errorf("it cannot be compared with the source: %w", err)
	case done:
		x.writing.Lock()
		defer x.writing.Unlock()
		return f.concludeLocked(x)
	}
	return nil
}

// concludeLocked ends a comparison that has found no difference. If the log is being copied again,
// the comparison of the new copy follows.
func (f *fetcher) concludeLocked(x *slot) error {
	c := x.comparison
	x.comparison = nil
	if x.isOutdated() {
		return errInstalling
	}
	if x.comparesPartial {
		return nil
	}
	inGap := c != nil && !c.proves() && c.start < c.end
	if inGap && !x.replica.Mirror().History().Compacted {
		return errGap
	}
	if err := f.noteCompared(x, c.proves()); err != nil {
		return err
	}
	if c.proves() {
		x.doubtedBelow = 0
	}
	if x.staged != nil && x.staged.Last() == nil {
		x.abandonLocked()
	}
	switch {
	case x.isPartial():
		x.comparesPartial = true
		return f.compareNewCopyLocked(x, x.staged, x.staged.End()-1)
	case inGap:
		// The source has compacted the last batches away, or else others at their offsets. Only a
		// new copy is sure to equal the source, and only the mirror may have the old batches.
		if x.staged == nil {
			if err := x.follower.SetAside(c.matched); err != nil {
				return err
			}
		}
		f.beginRecopyLocked(x, c.start, compactedEnd)
	case c != nil && x.staged == nil && f.hasDoubtfulGaps(x):
		f.beginRecopyLocked(x, c.start, "may have lost uncopied records")
	case c != nil && x.staged == nil && f.isThinned(x):
		f.beginRecopyLocked(x, c.start, "now keeps more of it")
	}
	return nil
}

// noteCompared records that a log does not differ from the source's. That is not enough after a
// divergence, because the source may have deleted the records that differed.
func (f *fetcher) noteCompared(x *slot, proven bool) error {
	end, remembered := f.link.memory().divergedAt(keyOf(x.replica.TopicID(), x.replica.Index()))
	if remembered && x.end < end { // Another replica has the records that the source has lost.
		return diverged(end)
	}
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	if !proven && (x.diverged || remembered && !x.proven) {
		return diverged(x.end)
	}
	x.diverged = false
	x.proven = x.proven || proven
	x.compared = f.round
	return nil
}

// checkStart returns an error if the source has records below a copy that could not be compared.
// They may be new ones at old offsets.
func (x *slot) checkStart(sourceStart int64) error {
	if x.comparison != nil || x.staged != nil {
		return nil
	}
	if sourceStart >= 0 && sourceStart < x.doubtedBelow {
		return stopf("%s", earlierStart(x.doubtedBelow))
	}
	x.doubtedBelow = 0
	return nil
}

func earlierStart(start int64) string {
	return fmt.Sprintf("the source has records below offset %d, where the copy starts. It was put "+
		"back in time, a crash has undone a deletion, or the mirror has lost a file. If those "+
		"records are needed, start a new mirror; otherwise delete them on the source", start)
}

package mirror

import (
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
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
	start := x.replica.Offsets().Start
	own := batchesFrom(x.replica.Batches)
	x.staged = x.replacement.Load()
	if x.staged != nil && x.staged.Last() == nil {
		x.abandonLocked()
	}
	if x.staged != nil {
		last := x.staged.Last()
		start = last.Header().BaseOffset
		at.End = x.staged.End()
		at.LastEpoch = last.Header().LeaderEpoch
		own = func(int64) iter.Seq2[protocol.Batch, error] {
			return func(yield func(protocol.Batch, error) bool) { yield(last, nil) }
		}
	}
	x.end = at.End
	x.lastEpoch = at.LastEpoch
	x.advanced = false
	x.comparison = newComparison(start, at.End, own)
	if x.comparison == nil {
		err = f.concludeComparison(x)
	} else {
		err = x.sizeComparison()
	}
	if err == nil {
		x.follower = follower
	}
	return err
}

// sizeComparison limits the first response to the batch that it should hold.
func (x *slot) sizeComparison() error {
	x.compareBytes = 1
	for b, err := range x.comparison.own(x.end - 1) {
		x.compareBytes += int64(len(b))
		return err
	}
	return nil
}

// compare applies the response to a fetch of a comparison.
func (f *fetcher) compare(x *slot, p *kmsg.FetchResponseTopicPartition, now time.Time) error {
	done, err := x.comparison.step(p.RecordBatches, p.HighWatermark)
	x.compareBytes = min(4*x.compareBytes, maxResponseBytes)
	err = f.afterComparing(x, done, err)
	if done && err == nil {
		f.noteResponse(x, p, now)
	}
	return err
}

// afterComparing takes the outcome of a step of a comparison.
func (f *fetcher) afterComparing(x *slot, done bool, err error) error {
	switch {
	case x.staged != nil && (errors.Is(err, errDiffers) || done && !x.comparison.proves()):
		return x.abandon(errBeginsAgain)
	case errors.Is(err, errDiffers):
		return diverged(x.end)
	case err != nil:
		return fmt.Errorf("it cannot be compared with the source: %w", err)
	case done:
		return f.concludeComparison(x)
	}
	return nil
}

// concludeComparison ends a comparison that has found no difference. That is not enough after a
// divergence, because the source may have deleted the records that differed.
func (f *fetcher) concludeComparison(x *slot) error {
	proven := x.comparison.proves()
	x.comparison = nil
	_, remembered := f.link.memory().divergedAt(keyOf(x.replica.TopicID(), x.replica.Index()))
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

package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A recovery does not look below its recovery point, so it does not notice that a segment is gone
// or cut short. A mirror must, because it vouches for all of the source's records.
//
// A new segment begins where the previous one ends, also if the copied records have a gap there. So
// only compaction makes a segment end early, or a truncation into such a gap. A mirror's cleaner
// stores each gap that it leaves before that appears (logdir.SegmentGapsFile).

// knownGaps are those that may be at the ends of segments.
type knownGaps struct {
	stored []logdir.Gap
	below  int64 // So may any that begins below it.
}

func (p *Partition) knownGaps() (knownGaps, error) {
	file, err := logdir.ReadSegmentGaps(p.env.fsys, p.dir)
	if err != nil && !isNotExist(err) && !errors.Is(err, logdir.ErrCheckpoint) {
		return knownGaps{}, err
	}
	covered := p.horizon.Covered()
	if err == nil && file.Covered >= covered {
		return knownGaps{stored: file.Gaps}, nil
	}
	cleaned, _ := p.cleaning.checkpoint()
	return knownGaps{below: max(covered, cleaned)}, nil
}

func (k knownGaps) has(gap logdir.Gap) bool {
	return gap.From < k.below || slices.ContainsFunc(k.stored,
		func(known logdir.Gap) bool { return known.From <= gap.From && gap.To <= known.To })
}

// gapAtEnd returns the offsets of a segment after its last batch.
func (p *Partition) gapAtEnd(s log.Segment) (gap logdir.Gap, found bool, _ error) {
	if s.Next <= max(s.Base, p.log.Start()) {
		return gap, false, nil
	}
	from, to, err := log.Gap(p.log, s.Next-1)
	return logdir.Gap{From: max(from, s.Base), To: s.Next}, err == nil && from < to, err
}

// noteEndInGap lets any segment end early until the next compaction, if a truncation has left the
// end of a mirror's log after its last batch.
func (p *Partition) noteEndInGap() error {
	if !p.cfg.Load().Mirrored {
		return nil
	}
	segments := p.log.Segments()
	gap, found, _ := p.gapAtEnd(segments[len(segments)-1]) // A check would repeat the error.
	if !found {
		return nil
	}
	return p.horizon.Cover(max(gap.To, p.horizon.Covered()+1)) // This voids the stored gaps.
}

// checkSegmentEnds returns the gaps at the ends of the segments. It returns an error, and marks the
// replica as Unreadable, if an end is damaged or lacks records.
func (p *Partition) checkSegmentEnds(ctx context.Context) (gaps []logdir.Gap, _ error) {
	result := ReadResult{p: p, truncations: p.log.Truncations()}
	segments := p.log.Segments()
	var known knownGaps
	for i := len(segments) - 1; i >= 0 && ctx.Err() == nil; i-- {
		gap, found, err := p.gapAtEnd(segments[i])
		// The offsets of the next segment may not have fitted in this one.
		isChecked := found && i+1 < len(segments) &&
			segments[i+1].Next-segments[i].Base <= math.MaxInt32
		if isChecked && !known.has(gap) {
			known, err = p.knownGaps() // The cleaner may just have stored it.
		}
		if isChecked && err == nil && !known.has(gap) && p.hasSegment(segments[i]) {
			err = fmt.Errorf("%w: no batch has offset %d", log.ErrLost, gap.From)
		}
		switch {
		case result.Truncated():
			return nil, errStopped
		case err != nil && !errors.Is(err, log.ErrOutOfRange):
			result.Failed(err)
			if errors.Is(err, log.ErrCorrupt) || errors.Is(err, protocol.ErrCorrupt) {
				p.mirror.wholeFrom.Store(new(segments[i].Next))
			}
			return nil, err
		case found:
			gaps = append(gaps, gap)
		}
	}
	if ctx.Err() == nil {
		p.mirror.wholeFrom.CompareAndSwap(nil, new(int64(0)))
	}
	return gaps, ctx.Err()
}

// checkCopyable keeps a mirror's follower from copying a gap where records are lost. No checksum
// would show that, so the follower would pass for an intact replica.
func (p *Partition) checkCopyable(offset int64) error {
	if !p.mirror.copies.Load() {
		return nil
	}
	if p.mirror.wholeFrom.Load() == nil {
		_, _ = p.checkSegmentEnds(context.Background()) // The next fetch repeats a failed one.
	}
	if from := p.mirror.wholeFrom.Load(); from == nil || offset < *from {
		return fmt.Errorf("records after offset %d may be lost: %w", offset, kerr.KafkaStorageError)
	}
	return nil
}

// hasSegment reports whether no compaction has merged a segment with another.
func (p *Partition) hasSegment(s log.Segment) bool {
	return slices.ContainsFunc(p.log.Segments(),
		func(other log.Segment) bool { return other.Base == s.Base && other.Next == s.Next })
}

// findGaps refuses to compact a mirror's log that has lost records, which would hide that loss.
func (c *compaction) findGaps() (err error) {
	c.storesGaps = c.cfg.Mirrored && c.p.mirror.copies.Load()
	if !c.storesGaps {
		return nil
	}
	c.gaps, err = c.p.checkSegmentEnds(c.ctx)
	return cmp.Or(c.step(0), c.readError(err))
}

// addGap stores the gap that a rewrite is about to leave, unless it is empty or known.
func (c *compaction) addGap(gap logdir.Gap) error {
	if gap.From >= gap.To || slices.Contains(c.gaps, gap) {
		return nil
	}
	c.gaps = append(c.gaps, gap)
	return c.storeGaps()
}

func (c *compaction) storeGaps() error {
	if !c.storesGaps {
		return nil
	}
	file := logdir.SegmentGaps{Covered: c.p.horizon.Covered(), Gaps: c.gaps}
	if err := c.step(0); err != nil { // A later truncation voids the file.
		return err
	}
	return c.save(func() error { return logdir.WriteSegmentGaps(c.p.env.fsys, c.p.dir, file) })
}

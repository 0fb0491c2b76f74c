package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"oncelog/log"
	"oncelog/logdir"
)

// A recovery does not look below its recovery point, so it does not notice that a segment is gone.
// A mirror must, because it vouches for all of the source's records.
//
// A new segment begins where the previous one ends, also if the copied records have a gap there. So
// only compaction makes a segment end early, or a truncation into such a gap. Before a compaction,
// a mirror's cleaner stores the bases of the segments that are to remain (logdir.SegmentBasesFile).

// segmentBases returns the stored bases. If none hold, it returns only the offset below which
// anything may have been compacted.
func (p *Partition) segmentBases() (logdir.SegmentBases, error) {
	stored, err := logdir.ReadSegmentBases(p.env.fsys, p.dir)
	if err != nil && !isNotExist(err) && !errors.Is(err, logdir.ErrCheckpoint) {
		return stored, err
	}
	covered := p.horizon.Covered()
	if err == nil && stored.Covered >= covered {
		return stored, nil
	}
	cleaned, _ := p.cleaning.checkpoint()
	return logdir.SegmentBases{Bases: []int64{max(covered, cleaned)}}, nil
}

// noteEndInGap lets any segment end early until the next compaction, if a truncation has left the
// end of a mirror's log after its last batch.
func (p *Partition) noteEndInGap() error {
	end := p.log.End()
	if !p.cfg.Load().Mirrored || end <= p.log.Start() {
		return nil
	}
	from, to, err := log.Gap(p.log, end-1)
	if err != nil || from >= to {
		return nil // A read that fails here fails in the check of the segments too.
	}
	return p.horizon.Cover(max(end, p.horizon.Covered()+1)) // This voids the stored bases.
}

// mayEndEarly reports whether a segment may end before the next one begins.
func mayEndEarly(s, next log.Segment, bases []int64) bool {
	if next.Next-s.Base > math.MaxInt32 {
		return true // The offsets of the next segment did not fit in this one.
	}
	if len(bases) == 1 { // It is only a bound.
		return s.Base < bases[0]
	}
	after, _ := slices.BinarySearch(bases, s.Base+1)
	return after < len(bases) && bases[after] >= next.Base
}

// findLostSegment returns an error, and marks the replica as Unreadable, if the end of a segment is
// damaged or a segment is missing.
func (p *Partition) findLostSegment(ctx context.Context) error {
	result := ReadResult{p: p, truncations: p.log.Truncations()}
	segments := p.log.Segments()
	for i := 1; i < len(segments) && ctx.Err() == nil; i++ {
		err := p.checkEnd(segments[i-1], segments[i])
		switch {
		case result.Truncated():
			return nil
		case err != nil && !errors.Is(err, log.ErrOutOfRange):
			result.Failed(err)
			return err
		}
	}
	return ctx.Err()
}

func (p *Partition) checkEnd(s, next log.Segment) error {
	from, to, err := log.Gap(p.log, next.Base-1)
	if err != nil || from >= to || next.Base <= p.log.Start() {
		return err
	}
	stored, err := p.segmentBases() // It is written before a gap appears, so it is read after.
	if err != nil || mayEndEarly(s, next, stored.Bases) {
		return err
	}
	return fmt.Errorf("%w: no batch has offset %d", log.ErrLost, from)
}

// loadBases refuses to compact a mirror's log that has lost a segment, which would hide that loss.
func (c *compaction) loadBases() (err error) {
	if !c.cfg.Mirrored {
		return nil
	}
	if err := c.p.findLostSegment(c.ctx); err != nil {
		return cmp.Or(c.step(0), c.readError(err))
	}
	c.bases, err = c.p.segmentBases()
	return err
}

// noteRewrite stores the bases that remain once a group of segments is one.
func (c *compaction) noteRewrite(group []log.Segment) error {
	if !c.cfg.Mirrored {
		return nil
	}
	from := group[0].Base
	to := group[len(group)-1].Next
	next := logdir.SegmentBases{Covered: c.p.horizon.Covered()}
	end := max(c.bases.Bases[len(c.bases.Bases)-1], to)
	for _, s := range c.p.log.Segments() {
		if s.Base <= from || s.Base >= to {
			next.Bases = append(next.Bases, s.Base)
		}
		if s.Base >= end {
			break
		}
	}
	if err := c.step(0); err != nil { // A later truncation raises what the horizon covers.
		return err
	}
	// The active segment may end in a gap.
	end = min(end, c.p.log.End())
	if next.Bases[len(next.Bases)-1] < end {
		next.Bases = append(next.Bases, end)
	}
	if next.Covered == c.bases.Covered && slices.Equal(next.Bases, c.bases.Bases) {
		return nil
	}
	c.bases = next
	return c.save(func() error { return logdir.WriteSegmentBases(c.p.env.fsys, c.p.dir, next) })
}

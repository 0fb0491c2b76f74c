package tiered

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"oncelog/internal/bucket"
	"oncelog/log"
	"oncelog/partition"
)

// A pinnedLog is one partition in a point that is being made.
type pinnedLog struct {
	bucket.Log
	replica  *partition.Partition
	remote   *remoteLog
	epoch    int32
	internal bool
	afresh   bool // the next upload replaces all pieces outside the tier
	unpinned sync.Once
}

func (pl *pinnedLog) unpin() {
	pl.unpinned.Do(func() {
		pl.remote.pinned.Store(nil)
		pl.replica.Tier().Unpin()
	})
}

// copyLog uploads what the bucket lacks of a partition, and completes pl.Log. It records its
// progress on the way, except in a compacted log, whose copy is right only as a whole.
func (s *Service) copyLog(ctx context.Context, pl *pinnedLog, copied *atomic.Int64) error {
	var lost error
	done := false
	conflicts := 0
	for !done {
		u, err := s.update(ctx, pl.replica, pl.epoch, func(u *upload) (err error) {
			done, err = u.extendBackup(ctx, pl, copied)
			return err
		})
		switch {
		case errors.Is(err, partition.ErrCompacted) && conflicts < 4:
			if pl.afresh { // a segment is being replaced at this moment
				sleep(ctx, s.backoff(conflicts))
			}
			done = false
			pl.afresh = true
			conflicts++
		case errors.Is(err, log.ErrOutOfRange) && pl.replica.LogStart() > pl.Start:
			// This point fails. The rest is copied, so that the next one does not.
			done = false
			lost = err
			pl.Start = pl.replica.LogStart()
		case err != nil:
			return err
		default:
			pl.afresh = false
			pl.Manifest = u.record.Manifest
			pl.Passed = u.record.Passed
			pl.Bytes = sizeOf(u.Pieces, pl.Start, pl.End)
			pl.TieredBytes = sizeOf(u.Pieces, pl.Start, pl.TieredEnd)
			pl.Compacted = pl.Compacted ||
				slices.ContainsFunc(u.Pieces, func(p bucket.Piece) bool { return p.Sparse })
			if !tierIntact(u.Pieces, pl.Start, pl.TieredEnd) {
				// The tier was dropped and begun anew since the pin.
				pl.TieredEnd = 0
				pl.TieredBytes = 0
			}
		}
	}
	return lost
}

// tierIntact reports whether tiered pieces hold all of [start, end).
func tierIntact(pieces []bucket.Piece, start, end int64) bool {
	next := start
	for _, p := range pieces {
		if p.InTier(start, end) && p.Base <= next {
			next = p.Next
		}
	}
	return next >= end
}

func (u *upload) extendBackup(
	ctx context.Context, pl *pinnedLog, copied *atomic.Int64,
) (done bool, err error) {
	p := pl.replica
	now := u.Clock.Now().UnixMilli()
	limit := stepExtents
	if pl.Compacted {
		limit = math.MaxInt
		size := sizeOf(u.Pieces, max(pl.Start, u.record.End), math.MaxInt64)
		local := p.Size() - p.Readable(covered(u.Pieces, pl.Start), partition.ReadLogEnd)
		pl.afresh = pl.afresh || outdated(&u.Manifest, size, local, p.Config(), now)
	}
	// A restored cluster shares only its tier with the old one, whose other pieces lie beyond it.
	// Those from before a break may be in another bucket, or deleted by another copy.
	home := u.home()
	broken := u.Image().Bucket().Break
	u.Pieces = drop(u.Pieces, u.record, func(piece bucket.Piece) bool {
		origin, ours := home.ParseKey(piece.Key)
		return piece.Next <= pl.Start || piece.Next > pl.TieredEnd &&
			(pl.afresh || !ours || origin.Index < broken)
	})
	u.Pieces = dropDiverged(u.Pieces, u.record, p.Tier().EpochAt)
	from := covered(u.Pieces, pl.Start)
	u.Pieces = drop(u.Pieces, u.record, func(piece bucket.Piece) bool { return piece.Next > from })
	if from >= pl.End {
		return true, nil
	}
	continues := from > max(pl.Start, pl.TieredEnd)
	if !continues {
		u.Whole = now
	} else if !pl.Compacted || p.Mirror().History().Horizon <= segmentBase(p, from) {
		bytes := p.Readable(from, partition.ReadUncommitted)
		from = absorb(u.Pieces, from, segmentBase(p, from), bytes)
	}
	extents, err := p.Tier().Extents(from, pl.End, limit, continues)
	defer release(extents)
	bytes := 0
	for _, e := range extents {
		if bytes >= stepBytes && !pl.Compacted {
			return false, nil
		}
		piece, err := u.put(ctx, e, nil)
		if err != nil {
			return false, err
		}
		u.Pieces = insert(u.Pieces, u.record, piece)
		bytes += e.Len
		copied.Add(piece.Bytes)
	}
	return len(extents) < limit, err
}

// segmentBase returns the base of the segment that holds an offset, or the offset if none does.
func segmentBase(p *partition.Partition, offset int64) int64 {
	for _, s := range p.Tier().Segments() {
		if s.Base <= offset && offset < s.Next {
			return s.Base
		}
	}
	return offset
}

package tiered

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"oncelog/internal/bucket"
	"oncelog/internal/sleep"
	"oncelog/log"
	"oncelog/partition"
)

// compactionConflicts is how often the copy of a log begins anew because of its compaction.
const compactionConflicts = 4

// A copyJob turns the logs of one round into pieces.
type copyJob struct {
	link    *link
	tiering *Tiering
	base    *bucket.State
	pending *pending
	packer  *packer
	full    bool
	avoid   map[string]bool
}

func newCopyJob(c *copier, o *copyOrder, p *packer) *copyJob {
	j := &copyJob{
		link: c.link, tiering: c.tiering, base: c.base, pending: &c.pending, packer: p,
		full:  o.Full,
		avoid: map[string]bool{},
	}
	for _, key := range o.Avoid {
		j.avoid[key] = true
	}
	return j
}

// last returns a log of the last backup, or an empty one.
func (j *copyJob) last(id bucket.LogID) *bucket.Log {
	if b := j.base.Backup; b != nil && b.Logs[id] != nil {
		return b.Logs[id]
	}
	return &bucket.Log{Bounds: bucket.Bounds{LogID: id}}
}

func (j *copyJob) piecesOf(pl *pinnedLog) []bucket.Piece {
	if pieces, ok := j.pending.get(pl.LogID); ok {
		return pieces
	}
	return j.last(pl.LogID).Pieces
}

// addLog hands what the bucket lacks of a log to the packer.
func (j *copyJob) addLog(ctx context.Context, pl *pinnedLog) error {
	last := j.last(pl.LogID)
	pl.Whole = last.Whole
	if pl.Manifest != "" && j.full {
		if err := j.tiering.review(ctx, pl.replica); err != nil {
			return err
		}
	}
	if pl.Manifest != "" {
		pl.TieredBytes, pl.sparseTier = j.tiering.describe(ctx, pl.replica, pl.Bounds)
	}
	old := j.piecesOf(pl)
	var lost error
	for conflicts := 0; ; {
		err := j.addMissing(ctx, pl, old)
		switch {
		case errors.Is(err, partition.ErrCompacted) && conflicts < compactionConflicts:
			if old == nil { // a segment is being replaced at this moment
				sleep.For(ctx, backoff(conflicts, j.link.taskInterval()))
			}
			old = nil
			conflicts++
		case errors.Is(err, log.ErrOutOfRange) &&
			pl.replica.Offsets().Start > max(pl.Start, pl.TieredEnd):
			// This backup fails. The rest is copied, so that the next one does not.
			lost = err
			pl.Start = pl.replica.Offsets().Start
			j.packer.settle(ctx)
			old = j.piecesOf(pl)
		case err != nil:
			return err
		default:
			return lost
		}
	}
}

func (j *copyJob) addMissing(ctx context.Context, pl *pinnedLog, old []bucket.Piece) error {
	kept, missing := planPieces(old, j.factsOf(pl, old))
	pl.pieces = kept
	if _, changed := j.pending.get(pl.LogID); changed || missing != nil {
		j.pending.set(pl.LogID, kept)
	}
	if pl.Compacted && len(kept) == 0 && missing != nil {
		pl.Whole = j.link.node.Clock.Now().UnixMilli()
	}
	uploaded := int64(0) // the offsets below it were in the bucket
	if len(old) > 0 {
		uploaded = old[len(old)-1].Next
	}
	if pl.Compacted {
		return j.addCompacted(ctx, pl, missing, len(kept) > 0, uploaded)
	}
	for _, s := range missing {
		for s.from < s.to && !j.packer.isDown() {
			extents, err := pl.replica.Tier().Extents(s.from, s.to, stepExtents, false)
			if err == nil && len(extents) == 0 {
				err = fmt.Errorf("the log lacks the offsets from %d on", s.from)
			}
			if err != nil {
				return err
			}
			s.from = extents[len(extents)-1].Next
			j.packer.add(ctx, pl, extents, uploaded)
		}
	}
	return nil
}

// addCompacted takes all extents first, because the copy of a compacted log is right only if
// compaction has removed no tombstone or marker that its other pieces need.
func (j *copyJob) addCompacted(
	ctx context.Context, pl *pinnedLog, missing []span, continues bool, uploaded int64,
) error {
	var all [][]partition.Extent
	for _, s := range missing {
		extents, err := pl.replica.Tier().Extents(s.from, s.to, math.MaxInt, continues)
		if n := len(extents); err == nil && s.to < pl.End && n == 0 {
			err = partition.ErrCompacted // no piece could stand for these offsets
		} else if n > 0 && s.to < pl.End {
			extents[n-1].Next = s.to
		}
		if err != nil {
			release(slices.Concat(all...))
			return err
		}
		all = append(all, extents)
	}
	for _, extents := range all {
		j.packer.add(ctx, pl, extents, uploaded)
	}
	return nil
}

func (j *copyJob) factsOf(pl *pinnedLog, old []bucket.Piece) logFacts {
	p := pl.replica
	f := logFacts{
		from: max(pl.Start, pl.TieredEnd), end: pl.End, epochAt: p.Tier().EpochAt,
		mergeFloor: math.MaxInt64,
	}
	afresh := j.full
	if len(old) > 0 && pl.Compacted {
		local := p.Size() - p.Readable(old[len(old)-1].Next, partition.ReadLogEnd)
		age := j.link.node.Clock.Now().UnixMilli() - pl.Whole
		afresh = afresh || outdated(sizeOf(old), local, age, p.Config())
	}
	if len(old) >= mergeGrowth && mergesIn(pl.LogID, j.base.Generation) {
		f.mergeFloor = 0
		f.newBytes = min(p.Readable(old[len(old)-1].Next, partition.ReadUncommitted),
			bucket.LargePiece)
		if pl.Compacted {
			f.mergeFloor = p.Mirror().History().Horizon
		}
	}
	f.avoids = func(key string) bool {
		if !afresh {
			return j.avoid[key]
		}
		generation, _, _ := bucket.ParsePackKey(key) // a failed attempt has made a start
		return generation < j.base.Generation || j.avoid[key]
	}
	return f
}

// changeOf returns how a log that is copied differs from the last backup.
func (j *copyJob) changeOf(pl *pinnedLog) (bucket.LogChange, bool) {
	if pl.gone.Load() {
		return bucket.LogChange{Bounds: bucket.Bounds{LogID: pl.LogID, End: deleted}}, true
	}
	next := &bucket.Log{Bounds: pl.Bounds, Pieces: pl.pieces}
	if pieces, ok := j.pending.get(pl.LogID); ok {
		next.Pieces = pieces
	}
	next.Bytes = next.TieredBytes + sizeOf(next.Pieces)
	next.Compacted = next.Compacted || pl.sparseTier ||
		slices.ContainsFunc(next.Pieces, func(p bucket.Piece) bool { return p.Sparse })
	return bucket.DiffLog(j.last(pl.LogID), next)
}

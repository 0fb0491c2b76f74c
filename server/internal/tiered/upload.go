package tiered

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/partition"
)

const (
	// One upload has up to stepExtents, and takes no more once it has stepBytes.
	stepExtents = 16
	stepBytes   = 64 << 20
)

// TrimTier raises the start of a partition that this node leads at epoch, and waits for the image.
// It does not need the bucket.
func (t *Tiering) TrimTier(
	ctx context.Context, p *partition.Partition, epoch int32, offset int64,
) error {
	defer t.Rolled(p) // its manifest has become too long
	defer t.link.problems.forget(readingWork, p.Topic())
	defer t.link.problems.forget(confirmingWork, p.Topic())
	l := &cluster.RemoteLog{TopicID: p.TopicID(), Partition: p.Index(), Start: offset}
	return t.link.change(ctx, cluster.BucketChange{Log: l, LeaderEpoch: epoch},
		func(im *cluster.Image) bool {
			return im.RemoteLog(l.TopicID, l.Partition).Start >= offset || !im.Tiered(p.Topic())
		})
}

// An upload is one change of a partition's manifest.
type upload struct {
	bucket.Upload
	link    *link
	target  target
	log     *remoteLog
	replica *partition.Partition
	record  cluster.RemoteLog // as of Upload.Index, and then what to record
	pieces  []bucket.Piece    // of the next manifest
}

// tend gives a partition its turn, and reports whether its manifest has changed.
func (t *Tiering) tend(ctx context.Context, c chore) (changed bool, err error) {
	p := c.replica
	l := t.logOf(p)
	if err := t.applyRetention(ctx, c, l); err != nil {
		return false, err
	}
	to, err := t.link.target(ctx)
	im := t.link.node.Image()
	if err != nil || !im.Tiered(p.Topic()) {
		return false, err
	}
	if _, err := p.Leader().Offsets(c.epoch); err != nil {
		return false, err
	}
	u := &upload{
		Upload: bucket.Upload{LogID: idOf(p), Index: im.BucketIndex(), LeaderEpoch: c.epoch},
		link:   t.link, target: to, log: l, replica: p,
		record: im.RemoteLog(p.TopicID(), p.Index()),
	}
	old, err := t.loadManifest(ctx, l, u.record)
	if errors.Is(err, objstore.ErrDamaged) {
		old, err = u.rebuild(ctx, err)
	}
	if err != nil {
		return false, err
	}
	before := u.record
	u.record = regain(old.Pieces, u.record, p.Offsets().Start, p.Tier().EpochAt)
	u.pieces = inTier(old.Pieces, u.record)
	if err := u.mend(ctx); err != nil {
		return false, err
	}
	if cfg := p.Config(); cfg.Tiered && !cfg.CopyDisabled {
		if err := u.extend(ctx); err != nil {
			return false, err
		}
	}
	changed = l.failed.Load() || u.record != before || len(u.pieces) != len(old.Pieces)
	if changed {
		return true, u.commit(ctx)
	}
	if holes := holesOf(u.pieces, u.record); holes != nil {
		return false, fmt.Errorf(`%w: no object has the offsets %d to %d; give them up with `+
			`"oncelog topic trim"`, objstore.ErrDamaged, holes[0].from, holes[0].to-1)
	}
	return false, nil
}

func (t *Tiering) applyRetention(ctx context.Context, c chore, l *remoteLog) error {
	p := c.replica
	record := t.recordOf(p)
	m := l.cached(record)
	if m == nil {
		return nil
	}
	start := t.expiry(p, m, record)
	if start <= record.Start {
		return nil
	}
	if err := t.TrimTier(ctx, p, c.epoch, start); err != nil {
		return err
	}
	t.link.log.Info("retention removed tiered records",
		"topic", p.Topic(), "partition", p.Index(), "start", start)
	return nil
}

// rebuild returns what can be found of a damaged manifest. It returns that damage if pieces would
// be lacking that the disk lacks too, because an operator may yet put the manifest back.
func (u *upload) rebuild(ctx context.Context, damage error) (*manifest, error) {
	r := u.record
	found := bucket.Manifest{}
	if r.Start < r.End {
		var err error
		found, err = bucket.RebuildManifest(ctx, u.link.store, r.Manifest, r.Start, r.End)
		if err != nil {
			return nil, err
		}
	}
	m := newManifest(found, r)
	if len(m.holes) > 0 && m.holes[0].from < u.replica.Offsets().Start {
		return nil, damage
	}
	u.link.log.Warn("writing the manifest of a tier anew", "topic", u.replica.Topic(),
		"partition", u.Partition, "error", damage)
	u.log.failed.Store(true)
	return m, nil
}

// mend uploads the damaged and the lacking pieces again that the disk still has.
func (u *upload) mend(ctx context.Context) error {
	localStart := u.replica.Offsets().Start
	if damaged := u.log.damaged.Swap(nil); damaged != nil {
		if slices.Contains(*damaged, u.record.Manifest) {
			u.log.failed.Store(true)
		}
		u.pieces = slices.DeleteFunc(u.pieces, func(p bucket.Piece) bool {
			return max(p.Base, u.record.Start) >= localStart && slices.Contains(*damaged, p.Key)
		})
	}
	for _, hole := range holesOf(u.pieces, u.record) {
		for hole.from >= localStart && hole.from < hole.to {
			added, err := u.put(ctx, hole)
			if err != nil || len(added) == 0 {
				return cmp.Or(err, fmt.Errorf("the log lacks the offsets from %d on", hole.from))
			}
			u.pieces = append(u.pieces, added...)
			hole.from = added[len(added)-1].Next
		}
	}
	slices.SortFunc(u.pieces, func(a, b bucket.Piece) int { return cmp.Compare(a.Next, b.Next) })
	return nil
}

// extend adds the closed segments that may enter the tier.
func (u *upload) extend(ctx context.Context) error {
	r := &u.record
	c := closedOf(u.replica, *r)
	if c.from >= c.to {
		return nil
	}
	// Otherwise a power failure could leave the tier ahead of the log, or undo a later marker that
	// has committed its records.
	if err := u.replica.Tier().Sync(u.replica.Offsets().HW); err != nil {
		return err
	}
	added, err := u.put(ctx, span{c.from, c.to})
	if err != nil {
		return err
	}
	for _, piece := range added {
		if r.Start >= r.End {
			r.Start = piece.Base
		} else if piece.Base > r.End {
			u.link.log.Error("records are in neither tier", "topic", u.replica.Topic(),
				"partition", u.Partition, "first", r.End, "last", piece.Base-1)
			piece.Lost = piece.Base - r.End
			piece.Base = r.End
		}
		u.pieces = append(u.pieces, piece)
		r.End = piece.Next
		r.LastEpoch = piece.LastEpoch
	}
	return nil
}

// put uploads the first extents of a span, each as one piece.
func (u *upload) put(ctx context.Context, s span) (pieces []bucket.Piece, _ error) {
	tier := u.replica.Tier()
	extents, err := tier.Extents(s.from, s.to, stepExtents, false)
	defer release(extents)
	for _, e := range extents {
		if sizeOf(pieces) >= stepBytes {
			break
		}
		index := new(bucket.Index)
		index.Aborted, err = tier.Aborted(e.Base, e.Next)
		if err != nil {
			return nil, err
		}
		var p bucket.Piece
		p, index.Chunks, err = bucket.Scan(io.NewSectionReader(e.Slice, 0, int64(e.Len)), e.Base,
			e.Next)
		if err != nil {
			return nil, unreadable(u.replica, u.LeaderEpoch, err)
		}
		p.Key = u.target.NewKey(u.Upload, bucket.ExtPiece+u.target.suffix)
		p.Written = u.link.node.Clock.Now().UnixMilli()
		u.log.failed.Store(true)
		if err := bucket.WritePiece(ctx, u.link.store, &p, e.Slice, index); err != nil {
			return nil, err
		}
		pieces = append(pieces, p)
	}
	return pieces, err
}

func (u *upload) commit(ctx context.Context) error {
	u.log.failed.Store(true)
	m := bucket.Manifest{Pieces: u.pieces}
	next := u.record
	next.Manifest = u.target.NewKey(u.Upload, bucket.ExtDocument+u.target.suffix)
	next.Passed = u.Index
	if err := bucket.WriteDocument(ctx, u.link.store, next.Manifest, m); err != nil {
		return err
	}
	err := u.link.change(ctx, cluster.BucketChange{Log: &next, LeaderEpoch: u.LeaderEpoch},
		func(im *cluster.Image) bool {
			u.record = im.RemoteLog(u.Topic, u.Partition)
			return u.record.Manifest == next.Manifest
		})
	if err != nil {
		return err
	}
	u.log.manifest.Store(newManifest(m, u.record))
	u.log.failed.Store(false)
	if last := u.log.stats.Load(); last != nil {
		stats := *last
		stats.since = time.Time{}
		u.log.stats.Store(&stats)
	}
	return nil
}

package tiered

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/sleep"
	"oncelog/partition"
	"oncelog/protocol/report"
)

// NoteHeld implements partition.TierGuard.
func (t *Tiering) NoteHeld() { t.heldWake.send() }

func (t *Tiering) allHeld() (all []partition.Held) {
	for _, dir := range t.replicas().Online() {
		all = append(all, dir.Held()...)
	}
	return all
}

// runHeld deletes the segments that replicas have given up without a check, once their objects are
// intact or no longer tiered. Until then they stay, as a problem.
func (t *Tiering) runHeld() {
	l := t.link
	ctx := l.tasks.ctx
	verified := map[string]heldCheck{} // by directory
	for {
		err := t.settleAll(ctx, verified)
		if ctx.Err() == nil {
			l.problems.set(holdingWork, topicOf(err), err)
		}
		if !sleep.OrWake(ctx, l.taskInterval(), t.heldWake, nil) {
			return
		}
	}
}

func (t *Tiering) settleAll(ctx context.Context, verified map[string]heldCheck) error {
	all := t.allHeld()
	t.held.Store(&all)
	defer func() { t.held.Store(new(t.allHeld())) }()
	if all == nil {
		clear(verified)
		return nil
	}
	// An old image may lack a tier, whose segments would then go unchecked.
	if _, err := t.link.barrier(ctx); err != nil {
		return err
	}
	reached := make([]heldCheck, len(all))
	var workers errgroup.Group
	workers.SetLimit(tieringWorkers)
	for i, h := range all {
		reached[i] = verified[h.Path]
		workers.Go(func() error {
			if err := t.settle(ctx, h, &reached[i]); err != nil {
				return partitionError{h.Topic, h.Index,
					fmt.Errorf("%s has the records: %w", h.Path, err)}
			}
			return nil
		})
	}
	err := workers.Wait()
	clear(verified)
	for i, h := range all {
		verified[h.Path] = reached[i]
	}
	return err
}

// A heldCheck is how far the check of a directory has come.
type heldCheck struct {
	verified int64 // the objects below this offset are intact
	stuck    bool  // the next one is damaged, and the later ones have had their turn
	sawTier  bool  // the metadata had the whole tier, so its absence is news, not an old image
	doubted  bool  // the bucket has lacked an object, or the whole history
	differs  bool  // the tier has other records at the same offsets
}

// settle deletes a directory unless it returns an error.
func (t *Tiering) settle(ctx context.Context, h partition.Held, c *heldCheck) error {
	topic, start, end, err := h.Describe()
	if err != nil {
		return err
	}
	record := t.link.node.Image().RemoteLog(topic, h.Index)
	c.sawTier = c.sawTier || !h.Inherited || record.End >= min(end, h.TierEnd())
	next := max(start, record.Start, c.verified)
	if next < min(end, record.End) {
		err := t.ensureHeld(ctx, h, record, span{next, min(end, record.End)}, c)
		c.doubted = objstore.IsLasting(err) || errors.Is(err, objstore.ErrNoDir) ||
			err != nil && c.doubted
		if err != nil {
			return err
		}
	}
	// An operator may have given the tier up without knowing of these records.
	trimmed := c.doubted && t.link.node.Image().TopicByID(topic) != nil
	if start >= end || c.sawTier && !trimmed && !c.differs {
		return h.Discard()
	}
	path, err := h.Keep()
	if err == nil {
		t.link.log.Warn("the tier lacks records of a removed replica, which stay in a stray "+
			"directory: import or remove it", "dir", path)
	}
	return err
}

// ensureHeld returns an error unless the bucket has every offset of a span.
func (t *Tiering) ensureHeld(
	ctx context.Context, h partition.Held, record cluster.RemoteLog, s span, c *heldCheck,
) error {
	m, err := bucket.ReadManifest(ctx, t.link.store, record.Manifest)
	if err != nil {
		return err
	}
	source := localCopy{h.Topic, bucket.LogID{Topic: record.TopicID, Partition: h.Index}, h.Read}
	next := s.from
	for _, piece := range inTier(m.Pieces, record) {
		if piece.Next <= next || piece.Base >= s.to {
			continue
		}
		c.differs = c.differs || h.Inherited && differs(h, &piece, s)
		failed := t.ensureFrom(ctx, source, &piece, true)
		if failed == nil && piece.Base+piece.Lost > next {
			failed = errHole(next)
		}
		if unlessLasting(failed) != nil || failed != nil && c.stuck {
			return failed
		}
		err = cmp.Or(err, failed)
		next = piece.Next
		if err == nil {
			c.verified = next
			c.stuck = false
		}
	}
	if next < s.to {
		err = cmp.Or(err, errHole(next))
	}
	c.stuck = err != nil
	return err
}

// differs reports whether a piece replaces records that were tiered when a replica gave them up, as
// after the metadata was put back. The replica has the offsets of s.
func differs(h partition.Held, piece *bucket.Piece, s span) bool {
	from := piece.Base + piece.Lost
	if piece.Next > h.TierEnd() {
		return from < h.TierEnd()
	}
	if from < s.from || piece.Next > s.to {
		return false
	}
	parts, _, release, err := h.Read(from, piece.Next)
	defer release()
	return err != nil || !piece.Has(parts)
}

func errHole(offset int64) error {
	return fmt.Errorf("%w: no object has the offset %d", objstore.ErrDamaged, offset)
}

// describeHeld returns up to maxHeld directories for the status.
func (t *Tiering) describeHeld() (all []report.KeptSegments) {
	for _, h := range *t.held.Load() {
		if len(all) < maxHeld {
			all = append(all, report.KeptSegments{
				Node: t.link.node.NodeID, Topic: h.Topic, Partition: h.Index, Dir: h.Path,
			})
		}
	}
	return all
}

// NoteOutlasting implements partition.TierGuard.
func (t *Tiering) NoteOutlasting(p *partition.Partition) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.outlasting[idOf(p)] {
		t.outlasting[idOf(p)] = true
		t.wake.send()
	}
}

// trimOutlasting applies deletions to the followers that do not adopt their leaders' starts. With
// prune, it forgets those that do again.
func (t *Tiering) trimOutlasting(prune bool) {
	t.mu.Lock()
	ids := slices.SortedFunc(maps.Keys(t.outlasting), bucket.LogID.Compare)
	t.mu.Unlock()
	for _, id := range ids {
		p := t.replicas().GetByID(id.Topic, id.Partition)
		if p != nil && t.recordOf(p).Start > p.Offsets().Start {
			p.Tier().Release()
		}
		if p == nil || prune && !p.Tier().OutlastsLeader() {
			t.mu.Lock()
			delete(t.outlasting, id)
			t.mu.Unlock()
		}
	}
}

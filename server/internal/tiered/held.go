package tiered

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"oncelog/internal/bucket"
	"oncelog/partition"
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
		if !sleep(ctx, l.taskInterval(), t.heldWake, nil) {
			return
		}
	}
}

func (t *Tiering) settleAll(ctx context.Context, verified map[string]heldCheck) error {
	all := t.allHeld()
	t.heldCount.Store(int64(len(all)))
	defer func() { t.heldCount.Store(int64(len(t.allHeld()))) }()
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
}

// settle deletes a directory unless it returns an error.
func (t *Tiering) settle(ctx context.Context, h partition.Held, c *heldCheck) error {
	topic, start, end, err := h.Describe()
	if err != nil {
		return err
	}
	record := t.link.node.Image().RemoteLog(topic, h.Index)
	start = max(start, record.Start, c.verified)
	if start >= min(end, record.End) {
		return h.Discard()
	}
	m, err := bucket.ReadManifest(ctx, t.link.store, record.Manifest)
	source := localCopy{h.Topic, bucket.LogID{Topic: topic, Partition: h.Index}, h.Read}
	for _, piece := range inTier(m.Pieces, record) {
		if piece.Next <= start || piece.Base >= end {
			continue
		}
		failed := t.ensureFrom(ctx, source, &piece, true)
		if unlessLasting(failed) != nil || failed != nil && c.stuck {
			return failed
		}
		err = cmp.Or(err, failed)
		if err == nil {
			*c = heldCheck{verified: piece.Next}
		}
	}
	if err != nil {
		c.stuck = len(m.Pieces) > 0
		return err
	}
	return h.Discard()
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

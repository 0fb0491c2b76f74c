package tiered

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/partition"
)

// NoteHeld implements partition.TierGuard.
func (t *Tiering) NoteHeld() { t.heldWake.send() }

// runHeld settles the segments that replicas have given up without a check.
func (t *Tiering) runHeld() {
	l := t.link
	ctx := l.tasks.ctx
	for failed := false; ; {
		var all []*partition.Held
		for _, dir := range t.replicas().Online() {
			all = append(all, dir.Held()...)
		}
		err := t.settleAll(ctx, all)
		if ctx.Err() == nil && (err != nil || failed) {
			l.problems.set(confirmingWork, topicOf(err), err)
		}
		failed = err != nil
		if (failed || all == nil) && !sleep(ctx, l.taskInterval(), t.heldWake, nil) {
			return
		}
	}
}

func (t *Tiering) settleAll(ctx context.Context, all []*partition.Held) error {
	if all == nil {
		return nil
	}
	// An old image may lack a tier, whose segments would then go unchecked.
	if _, err := t.link.barrier(ctx); err != nil {
		return err
	}
	var workers errgroup.Group
	workers.SetLimit(tieringWorkers)
	for _, h := range all {
		workers.Go(func() error {
			if err := t.settle(ctx, h); err != nil {
				return partitionError{h.Topic, h.Index, err}
			}
			return nil
		})
	}
	return workers.Wait()
}

// settle deletes the segments, or keeps them for the operator. After an error they stay held.
func (t *Tiering) settle(ctx context.Context, h *partition.Held) error {
	record := t.link.node.Image().RemoteLog(h.TopicID, h.Index)
	var err error
	if max(h.Start, record.Start) < min(h.End, record.End) {
		err = t.ensureHeld(ctx, h, record.Manifest, max(h.Start, record.Start))
	}
	switch now := t.link.node.Image().RemoteLog(h.TopicID, h.Index); {
	case err == nil:
		return h.Discard()
	case now.Manifest != record.Manifest || now.Start != record.Start:
		return errOvertaken
	case !objstore.IsLasting(err) && !t.link.absent.Load():
		return err
	}
	path, failed := h.Keep()
	if failed == nil {
		t.link.log.Warn("the bucket lacks tiered records, which are kept in a directory: see "+
			"docs/operations.md#oncelogcommittedrecordstruncated",
			"topic", h.Topic, "partition", h.Index, "dir", path, "error", err)
	}
	return failed
}

func (t *Tiering) ensureHeld(
	ctx context.Context, h *partition.Held, manifest string, from int64,
) error {
	m, err := bucket.ReadManifest(ctx, t.link.store, manifest)
	if err != nil {
		return err
	}
	pieces := slices.DeleteFunc(m.Pieces, func(p bucket.Piece) bool {
		return p.IndexBytes == 0 || p.Next <= from || p.Base >= h.End
	})
	source := localCopy{h.Topic, bucket.LogID{Topic: h.TopicID, Partition: h.Index}, h.Read}
	var damage error
	for i := range pieces {
		err := t.ensureFrom(ctx, source, &pieces[i], true)
		if unlessLasting(err) != nil {
			return err
		}
		damage = errors.Join(damage, err)
	}
	return damage
}

package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/partition"
)

// The metadata may be on a disk of its own, which may go back in time without the logs. It then
// lacks ACLs, passwords, topics, the memory of faults, and perhaps the promotion. So the log
// directories remember its last entry, also after the promotion. A node whose metadata lacks that
// entry starts only with consent.

const oldMetadataText = "the mirror's metadata has gone back in time, so it has earlier ACLs and " +
	"settings, and later topics and partitions may be -stray directories"

// errWentBack stops a broker that has run through the recovery of a controller that lagged.
var errWentBack = errors.New("the mirror's metadata is older than its logs, as after " +
	`"oncelog cluster recover": start the node again to see what it would lose`)

// lastEntry returns what the log directories must remember of an image.
func (m *Mirror) lastEntry(im *cluster.Image) partition.MetadataEntry {
	if im.Mirror().Phase == cluster.NoMirror {
		return partition.MetadataEntry{}
	}
	return partition.MetadataEntry{
		Index: im.Index, Appended: m.history().EntryTime(im.Index), Version: im.Mirror().Version,
	}
}

// CheckMetadata reports whether the metadata is older than the logs of a mirror. That is an error
// unless the operator has accepted it. The call must precede any change to the logs.
func (m *Mirror) CheckMetadata(ctx context.Context) (isOld bool, _ error) {
	last := m.link.replicas.MirrorEntry()
	if last.Index == 0 {
		return false, nil
	}
	if err := m.link.node.Barrier(ctx); err != nil {
		return false, err
	}
	state := m.link.node.Image().Mirror()
	if state.Version >= last.Version && !m.history().LacksEntry(last.Index, last.Appended) {
		return last.Repaired, nil
	}
	pasts := m.link.replicas.Pasts()
	accepted := func(p partition.Past) bool { return p.Accepted }
	if len(pasts) == 0 || slices.ContainsFunc(pasts, accepted) {
		return true, nil
	}
	effects := "earlier ACLs, passwords and settings, and loses later topics and partitions"
	if state.Phase != cluster.Promoted {
		effects += ", and any promotion since"
	}
	return true, fmt.Errorf("the mirror's metadata is older than its logs: start the node with "+
		"its newer metadata, or create the empty file %s to go on with this copy, which has %s",
		pasts[0].ConsentFile(), effects)
}

// AcceptMetadata makes the logs follow old metadata, once the broker has registered.
func (m *Mirror) AcceptMetadata(ctx context.Context) error {
	m.link.log.Warn(oldMetadataText)
	if m.link.node.Image().Mirror().Phase == cluster.Copying {
		if err := m.doubtAll(ctx); err != nil {
			return err
		}
	}
	m.link.replicas.ResetMirrorEntry(m.lastEntry(m.link.node.Image()))
	return nil
}

// doubtAll stores that the metadata has gone back. A fault that only the lost metadata knew may be
// in any partition.
func (m *Mirror) doubtAll(ctx context.Context) error {
	now := time.Now().UTC()
	return m.changeMemory(ctx, func(im *cluster.Image, next *memory) error {
		if im.Mirror().Phase != cluster.Copying {
			return errors.New("the mirror has been promoted meanwhile: start the node again")
		}
		next.Restored = now
		next.Unverified = next.Unverified.clone()
		eachPartition(im, func(t *cluster.Topic, k key) {
			if !t.Internal {
				next.Unverified.add(k, now)
			}
		})
		return nil
	})
}

// checkMetadata stores that the metadata has gone back since the loaded ledger.
func (d *director) checkMetadata(ctx context.Context) error {
	restored := d.link.memory().Restored
	if restored.IsZero() || restored.Equal(d.ledger.Restored) {
		return nil
	}
	d.ledger = d.ledger.wentBack(oldMetadataText)
	d.ledger.SettingsRead = time.Time{}
	d.where = d.ledger.Where
	d.graceClock = resumeClock(d.began, d.ledger.Stored, d.ledger.Watched)
	return d.store(ctx, d.ledger)
}

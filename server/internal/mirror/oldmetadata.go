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
// lacks ACLs, topics, the memory of faults, and perhaps the promotion. So the log directories
// remember its version, and a node that finds an earlier one starts only with consent.

const oldMetadataText = "the mirror's metadata has gone back in time, so it has earlier ACLs and " +
	"settings, and later topics and partitions are -stray directories"

func isOlderThanLogs(state cluster.Mirror, replicas *partition.LogDirs) bool {
	return state.Phase != cluster.NoMirror && state.Version < replicas.MirrorVersion()
}

// CheckMetadata returns an error if an image that is up to date is older than the logs of a mirror,
// unless the operator has accepted that. It must precede any change to the logs.
func CheckMetadata(im *cluster.Image, replicas *partition.LogDirs) error {
	if !isOlderThanLogs(im.Mirror(), replicas) {
		return nil
	}
	pasts := replicas.Pasts()
	accepted := func(p partition.Past) bool { return p.Accepted }
	if len(pasts) == 0 || slices.ContainsFunc(pasts, accepted) {
		return nil
	}
	effects := "earlier ACLs and settings; later topics and partitions become -stray directories"
	if im.Mirror().Phase == cluster.Copying {
		effects += "; if it was promoted since, it is a mirror again"
	}
	return fmt.Errorf("the mirror's metadata is older than its logs: start the node with its "+
		"newer metadata, or create the empty file %s to go on with this copy, which has %s",
		pasts[0].ConsentFile(), effects)
}

// rememberOldMetadata stores that the operator has accepted old metadata. A fault that only the
// lost metadata knew may be in any partition.
func (m *Mirror) rememberOldMetadata(ctx context.Context) error {
	state := m.link.node.Image().Mirror()
	if !isOlderThanLogs(state, m.link.replicas) {
		return nil
	}
	m.link.log.Warn(oldMetadataText)
	if state.Phase != cluster.Copying {
		return nil
	}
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

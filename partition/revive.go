package partition

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"oncelog/config"
	"oncelog/controlmarkers"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/partition/internal/background"
	"oncelog/partition/internal/checkpoint"
)

// A kept replica is revived by the steps of kept.go in reverse: its directory moves back, it is
// opened and added to the checkpoints, and logdir.KeptFile is removed. That is the commit point.
// Until then the log does not change, so the file stays true.

func (k *keptState) manifest() *shutdownManifest {
	m := &shutdownManifest{segments: []log.Segment{}, aborted: map[int64]int{}}
	for _, s := range k.Segments {
		m.segments = append(m.segments, log.Segment{
			Base: s.Base, Next: s.Next, Size: s.Size, OffsetIndexSize: s.OffsetIndexSize,
			TimeIndexSize: s.TimeIndexSize,
		})
		if s.Aborted > 0 {
			m.aborted[s.Base] = s.Aborted
		}
	}
	return m
}

func (k *keptState) checkpoints(key logdir.Key) checkpointOffsets {
	c := checkpointOffsets{
		recovery: map[logdir.Key]int64{key: k.End}, start: map[logdir.Key]int64{key: k.Start},
		highWatermark: map[logdir.Key]int64{key: k.HighWatermark},
		aborts:        checkpoint.Aborts{key: k.manifest().aborted},
	}
	if k.FirstDirty != nil {
		c.cleaner = map[logdir.Key]int64{key: *k.FirstDirty}
	}
	return c
}

// Revive makes the kept replicas of a topic that want selects its replicas again, under the topic's
// present name. It skips a partition that has a replica. After an error, some remain kept.
func (d *LogDirs) Revive(
	topic string, id [16]byte, cfg *config.Topic, want func(index int32) bool, now time.Time,
) (err error) {
	d.placementMu.RLock()
	defer d.placementMu.RUnlock()
	for s := range d.usable() {
		s.changeMu.Lock()
		seen := map[int32]bool{}
		kept := slices.DeleteFunc(s.Kept(), func(k *Kept) bool {
			skip := k.TopicID != id || k.Removing || k.Index < 0 || seen[k.Index] ||
				!want(k.Index) || d.Get(topic, k.Index) != nil
			seen[k.Index] = seen[k.Index] || !skip
			return skip
		})
		if len(kept) > 0 {
			err = errors.Join(err, s.reviveLocked(topic, kept, cfg, now))
		}
		s.changeMu.Unlock()
	}
	return err
}

func (s *LogDir) reviveLocked(topic string, kept []*Kept, cfg *config.Topic, now time.Time) error {
	frozen := *cfg
	frozen.RetentionMs = -1
	frozen.RetentionBytes = -1
	frozen.MinCompactionLagMs = math.MaxInt64 / 2
	var failed error
	var moved []*Kept
	for _, k := range kept {
		back := *k
		back.Topic = topic
		back.path = filepath.Join(s.dir, back.key().String())
		err := s.makeWay(back.key())
		if err == nil && back.path != k.path {
			err = s.env.fsys.Rename(k.path, back.path)
		}
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		s.kept.replace(k, &back)
		moved = append(moved, &back)
	}
	err := s.syncShelf()
	if err == nil {
		background.ForEach(slices.Values(moved), s.workers(), func(k *Kept) {
			e := loadEntry{Key: k.key(), kept: &k.keptState}
			s.loadPartition(e, &frozen, k.checkpoints(e.Key), now)
		})
		err = s.checkpointAll()
	}
	errs := make([]error, len(moved))
	background.ForEach(slices.Values(moved), maxConcurrentSyncs, func(k *Kept) {
		errs[slices.Index(moved, k)] = s.commitRevival(k, cfg, err)
	})
	err = errors.Join(failed, errors.Join(errs...))
	s.env.reportError(err)
	return err
}

// commitRevival removes the state of a replica that has been opened. If it cannot, or an earlier
// step has failed with err, the replica is kept again.
func (s *LogDir) commitRevival(k *Kept, cfg *config.Topic, err error) error {
	p := s.Get(k.Topic, k.Index)
	if err == nil && p != nil && p.Err() != nil && !p.damaged {
		err = p.Err()
	}
	if err == nil {
		err = s.env.fsys.Remove(filepath.Join(k.path, logdir.KeptFile))
	}
	if err == nil || p == nil && isNotExist(err) { // An empty replica may have been removed.
		s.kept.replace(k, nil)
		if p == nil {
			return nil
		}
		if err := s.env.fsys.SyncDir(k.path); err != nil {
			return p.fail(err)
		}
		p.setConfig(cfg)
		return nil
	}
	if p != nil {
		s.unregister(p)
		s.markCheckpointsStale(p.key)
		p.mu.Lock()
		p.view.close(errClosed)
		if p.log != nil {
			p.log.Abandon()
		}
		p.mu.Unlock()
	}
	return fmt.Errorf("revive %s: %w", k.key(), errors.Join(err, s.shelve(k)))
}

// An Ending gives the outcome of an open transaction, and reports whether it has one. old means
// that the transaction is known to have begun before the leader epoch in question.
type Ending func(txn OpenTransaction, old bool) (commit, ends bool)

// PendingMarkers returns the markers for the open transactions that end gives an outcome.
func (p *Partition) PendingMarkers(epoch int32, end Ending) (markers []MarkerRequest, err error) {
	producers, err := p.Producers()
	start := p.Offsets().Start
	for _, s := range producers {
		if s.TxnStartOffset < 0 {
			continue
		}
		old := s.TxnStartOffset >= start && p.epochs.get().at(s.TxnStartOffset) < epoch
		txn := OpenTransaction{s.ProducerID, s.Epoch, s.TxnStartOffset}
		if commit, ends := end(txn, old); ends {
			markers = append(markers, MarkerRequest{
				ProducerID: s.ProducerID, Epoch: s.Epoch, CoordinatorEpoch: s.CoordinatorEpoch,
				Commit: commit,
			})
		}
	}
	return markers, err
}

// EndTransactions appends the result of PendingMarkers to a leader's log. Unlike WriteMarker, it
// works while SetRestoring keeps all other writers out, and with an ISR of any size.
func (p *Partition) EndTransactions(markers []MarkerRequest, leaderEpoch int32) error {
	now := p.env.clock.At(time.Now())
	for _, r := range markers {
		marker := controlmarkers.Marker{Commit: r.Commit, CoordinatorEpoch: r.CoordinatorEpoch}
		_, err := p.Append(AppendRequest{
			Batch:  controlmarkers.Encode(marker, r.ProducerID, r.Epoch, now.UnixMilli()),
			Origin: OriginCoordinator, Acks: 1, ExpectEpoch: leaderEpoch, Now: now, ending: true,
		})
		if err != nil {
			return err
		}
	}
	return nil
}

package partition

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/logdir"
)

// A reassignment deletes the old replicas as soon as the new ones are in sync. An old replica has
// most of its records on disk, and a fresh copy may have none. So the copy is synced before any
// fetch that can admit it to the ISR: one at or above the leader's high watermark. Without a
// leader, it is synced before it can win the comparison of the logs.
//
// The commit point is the metadata entry that drops the old replica. A node that starts with a
// dropped replica deletes it once its metadata includes its own new registration. Package reconcile
// keeps the directory as a stray if the partition has no complete replica, if the log is newer than
// the metadata, and after a recovery.

// SetSuccessor sets whether other replicas may be deleted when this one joins the ISR.
func (p *Partition) SetSuccessor(successor bool) { p.successor.Store(successor) }

// syncHistory makes the log of a successor durable once it has reached the high watermark. That of
// a new leader may lack committed records, so the whole log counts.
func (f *Follower) syncHistory() error {
	if !f.p.successor.Load() || f.end < f.leaderHW || f.p.log.Durable() >= f.end {
		return nil
	}
	return f.sync()
}

// Release removes a replica that has been reassigned to other nodes. Unlike after Delete, its users
// get NOT_LEADER_OR_FOLLOWER. If keep is set, its files stay in a stray directory. After an error,
// the replica is Failed, unless its directory has failed.
func (d *LogDirs) Release(topic string, index int32, keep bool) error {
	d.placementMu.RLock()
	defer d.placementMu.RUnlock()
	suffix := logdir.DeleteSuffix
	if keep {
		suffix = logdir.StraySuffix
	}
	var errs []error
	for _, s := range d.opened {
		s.changeMu.Lock()
		if p := s.Get(topic, index); p != nil {
			errs = append(errs, d.releaseLocked(s, p, suffix))
		}
		s.changeMu.Unlock()
	}
	return errors.Join(errs...)
}

func (d *LogDirs) releaseLocked(s *LogDir, p *Partition, suffix string) error {
	p.view.close(fmt.Errorf("%s was reassigned: %w", p.key, kerr.NotLeaderForPartition))
	if suffix == logdir.DeleteSuffix && p.Mirror().HasTrimmed() {
		p.mirror.aside.Store(p.setsAside() || p.guardsTrimmed())
	}
	err := s.retire(p, suffix)
	if err != nil && slices.Contains(d.IDs(), s.DirectoryID()) {
		// If it is assigned here again, a new replica must not start among the old files.
		failed := s.newPartition(p.key, p.id, p.cfg.Load())
		failed.log = p.log
		failed.view.close(err)
		s.register(failed)
	}
	return err
}

// BytesPerOffset returns the mean size of the log's records, or 0 if it is empty.
func (p *Partition) BytesPerOffset() float64 {
	o := p.Offsets()
	return float64(p.Size()) / float64(max(o.End-o.Start, 1))
}

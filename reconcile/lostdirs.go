package reconcile

import (
	"fmt"
	"path/filepath"
	"slices"

	"oncelog/cluster"
	"oncelog/logdir"
	"oncelog/partition"
)

// A partition whose only replica is in a missing log directory waits for that directory, because a
// disk that is not mounted looks like a replaced one. With the operator's consent, the partition
// begins empty in another directory. The id of the old directory is stored first, so that it never
// serves again.

// giveUpLost returns the new directories of such replicas, or logs how to consent.
func (r *Reconciler) giveUpLost(im *cluster.Image) []cluster.Placement {
	accepted := r.replicas.TakeLossConsent()
	dirs := r.replicas.Directories()
	lost := r.lostReplicas(im, func(p *cluster.Partition) bool {
		// The last complete replica of several has waited until an operator elected another.
		isReplaced := p.Leader >= 0 && !p.Withdrawn(r.nodeID)
		return len(p.Replicas) == 1 || isReplaced
	})
	awaited := r.lostReplicas(im, func(p *cluster.Partition) bool {
		return len(p.Replicas) > 1 && p.Leader < 0 && !p.Withdrawn(r.nodeID)
	})
	if len(awaited) > 0 {
		r.log.Warn("partitions without a leader have a replica in a log directory that is missing "+
			"or offline: bring it back before you elect another", "partitions", len(awaited))
	}
	if len(lost) == 0 {
		return nil
	}
	first := fmt.Sprint(im.TopicByID(lost[0].TopicID).Name, "-", lost[0].Index)
	switch {
	case slices.ContainsFunc(dirs, func(d partition.Directory) bool { return d.Err != nil }):
		r.log.Warn("partitions wait for a log directory that is offline, as logged above",
			"partitions", len(lost), "first", first)
		return nil
	case accepted == nil:
		r.log.Warn("partitions wait for a log directory that is missing: bring it back, or create "+
			"this empty file to give up their records, and restart",
			"file", filepath.Join(dirs[0].Path, logdir.AcceptLostDirectoryFile),
			"partitions", len(lost), "first", first)
		return nil
	}
	var ids [][16]byte
	for _, replica := range lost {
		ids = append(ids, replica.Directory)
	}
	if err := r.replicas.GiveUp(ids); err != nil {
		r.log.Error("cannot give up a lost log directory", "error", err)
		return nil
	}
	r.log.Warn("the partitions of a lost log directory begin again, without their records",
		"partitions", len(lost), "first", first)
	for i := range lost {
		lost[i].Directory = accepted[i%len(accepted)]
	}
	return lost
}

// lostReplicas returns this node's replicas of some partitions that none of its directories has.
func (r *Reconciler) lostReplicas(
	im *cluster.Image, counts func(*cluster.Partition) bool,
) (lost []cluster.Placement) {
	for t := range im.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if slices.Contains(p.Replicas, r.nodeID) && im.Offline(p, r.nodeID) && counts(p) &&
				r.replicas.Get(t.Name, int32(i)) == nil {
				lost = append(lost, cluster.Placement{
					TopicID: t.ID, Index: int32(i), Directory: p.Directory(r.nodeID),
				})
			}
		}
	}
	return lost
}

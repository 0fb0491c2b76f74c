package reconcile

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"oncelog/cluster"
	"oncelog/logdir"
	"oncelog/partition"
)

// A partition whose only replica is in a missing log directory waits for that directory, because a
// disk that is not mounted looks like a replaced one. With the operator's consent, the partition
// begins empty in another directory. If the old directory returns, its replicas become strays, also
// if it covers the new one. So its id is stored before the metadata changes.

// strayReturned sets aside the replicas of the directories that were given up, and have returned.
// It reports whether it has found all of those.
func (r *Reconciler) strayReturned(im *cluster.Image) bool {
	givenUp, err := r.replicas.GivenUp()
	if err == nil && givenUp != nil {
		isOld := func(p *partition.Partition) bool {
			t := im.Topic(p.Topic())
			dir := r.replicas.DirectoryOf(p)
			return slices.Contains(givenUp, dir) && t != nil &&
				int(p.Index()) < len(t.Partitions) &&
				t.Partitions[p.Index()].Directory(r.nodeID) != dir
		}
		for _, p := range slices.Collect(r.replicas.All()) {
			if isOld(p) {
				r.log.Warn("a replica of a log directory that was given up has returned, marking "+
					"it as stray", "topic", p.Topic(), "partition", p.Index())
				err = errors.Join(err, r.replicas.Stray(p))
			}
		}
	}
	online := r.replicas.IDs()
	isOnline := func(id [16]byte) bool { return slices.Contains(online, id) }
	if err == nil && slices.ContainsFunc(givenUp, isOnline) {
		err = r.replicas.SetGivenUp(slices.DeleteFunc(givenUp, isOnline))
	}
	if err != nil {
		r.log.Error("cannot check for log directories that were given up, so replicas that have "+
			"changed directories stay offline", "error", err)
	}
	return err == nil
}

// giveUpLost returns the new directories of such replicas, or logs how to consent.
func (r *Reconciler) giveUpLost(im *cluster.Image) []cluster.Placement {
	accepted := r.replicas.TakeLossConsent()
	dirs := r.replicas.Directories()
	lost := r.lostReplicas(im)
	if len(lost) == 0 {
		return nil
	}
	first := fmt.Sprint(im.TopicByID(lost[0].TopicID).Name, "-", lost[0].Index)
	switch {
	case slices.ContainsFunc(dirs, func(d partition.Directory) bool { return d.Err != nil }):
		r.log.Warn("partitions wait for a log directory that has failed: repair it, or replace it "+
			"with an empty one, and restart", "partitions", len(lost), "first", first)
		return nil
	case accepted == nil:
		r.log.Warn("partitions wait for a log directory that is missing: bring it back, or create "+
			"this empty file to give up their records, and restart",
			"file", filepath.Join(dirs[0].Path, logdir.AcceptLostDirectoryFile),
			"partitions", len(lost), "first", first)
		return nil
	}
	if err := r.noteGivenUp(lost); err != nil {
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

func (r *Reconciler) noteGivenUp(lost []cluster.Placement) error {
	ids, err := r.replicas.GivenUp()
	if err != nil {
		return err
	}
	for _, replica := range lost {
		if !slices.Contains(ids, replica.Directory) {
			ids = append(ids, replica.Directory)
		}
	}
	return r.replicas.SetGivenUp(ids)
}

// lostReplicas returns the only replicas of partitions that none of this node's directories has.
func (r *Reconciler) lostReplicas(im *cluster.Image) (lost []cluster.Placement) {
	for t := range im.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if len(p.Replicas) == 1 && p.Replicas[0] == r.nodeID && im.Offline(p, r.nodeID) &&
				r.replicas.Get(t.Name, int32(i)) == nil {
				lost = append(lost, cluster.Placement{
					TopicID: t.ID, Index: int32(i), Directory: p.Directory(r.nodeID),
				})
			}
		}
	}
	return lost
}

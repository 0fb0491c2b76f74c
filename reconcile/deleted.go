package reconcile

import (
	"errors"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/partition"
)

// The replicas of a deleted topic are kept while the metadata has a cluster.DeletedTopic for it,
// and are revived when it has the topic again. Both follow from the topic id alone, so a node that
// has missed the deletion, the undelete or both needs no other steps.

var errNotRevived = errors.New("the kept replica could not be opened")

// keeping selects the replicas under a name, if their topic is deleted or has been undeleted under
// another name. running means that this process has served them until the deletion.
func (r *Reconciler) keeping(
	im *cluster.Image, name string, id [16]byte, running bool,
) []partition.Keeping {
	k := partition.Keeping{Topic: name, TopicID: id, Want: func(int32) bool { return true }}
	t := im.DeletedTopic(id)
	if t == nil {
		if im.Undeleted(id) == nil || im.TopicByID(id).Name == name {
			return nil
		}
		return []partition.Keeping{k}
	}
	if running {
		k.Witnessed = t.Index
	} else if r.outlives(name, t) {
		return nil
	}
	k.Want = func(index int32) bool {
		return int(index) < len(t.Partitions) &&
			!slices.Contains(t.Partitions[index].Withdrawn, r.nodeID)
	}
	return []partition.Keeping{k}
}

// outlives reports whether a replica was written after the deletion of its topic. Then the metadata
// has lost an undelete, and a purge would erase records that nobody has deleted.
func (r *Reconciler) outlives(name string, t *cluster.DeletedTopic) bool {
	for i, p := range t.Partitions {
		replica := r.replicas.Get(name, int32(i))
		if replica != nil && replica.TopicID() == t.ID && replica.Err() == nil &&
			partition.LastEpoch(replica).Epoch > p.LeaderEpoch {
			return true
		}
	}
	return false
}

// KeepMissed keeps the replicas of the topics that were deleted while the node was down. A member
// calls it before it registers, because a later start no longer knows that its disk is in doubt.
func (r *Reconciler) KeepMissed(im *cluster.Image) {
	if !im.UsesUndelete() {
		return
	}
	done := map[string]bool{}
	var keep []partition.Keeping
	for p := range r.replicas.All() {
		if !done[p.Topic()] {
			done[p.Topic()] = true
			keep = append(keep, r.keeping(im, p.Topic(), p.TopicID(), false)...)
		}
	}
	r.replicas.Keep(keep)
}

// reviveReplicas revives the kept replicas that im assigns to this node, and removes those that are
// of no more use. It returns the replicas that should have been revived, but are still kept.
func (r *Reconciler) reviveReplicas(im *cluster.Image) (stuck map[replicaID]bool) {
	wanted := func(t *cluster.Topic, index int32) bool {
		return t != nil && uint(index) < uint(len(t.Partitions)) &&
			slices.Contains(t.Partitions[index].Replicas, r.nodeID) &&
			r.replicas.GetByID(t.ID, index) == nil
	}
	// A damaged copy would keep the empty partition that replaces it offline.
	r.replicas.StrayKept(func(k *partition.Kept) bool {
		u := im.Undeleted(k.TopicID)
		return u != nil && slices.Contains(u.Empty, k.Index) && k.Check() != nil
	})
	done := map[[16]byte]bool{}
	for _, k := range r.replicas.Kept() {
		t := im.TopicByID(k.TopicID)
		if t == nil || done[t.ID] {
			continue
		}
		done[t.ID] = true
		err := r.replicas.Revive(t.Name, t.ID, r.hooks.TopicConfig(t.Name),
			func(index int32) bool { return wanted(t, index) }, time.Now())
		if err != nil {
			r.log.Error("cannot open the replicas of an undeleted topic",
				"topic", t.Name, "error", err)
		}
	}
	stuck = map[replicaID]bool{}
	r.replicas.RemoveKept(func(k *partition.Kept) bool {
		if wanted(im.TopicByID(k.TopicID), k.Index) {
			stuck[replicaID{k.TopicID, k.Index}] = true
			return false
		}
		return im.DeletedTopic(k.TopicID) == nil
	})
	return stuck
}

// announceKept calls the hook for those topics of old with the names that are not gone for good.
func (r *Reconciler) announceKept(old, im *cluster.Image, names []string) {
	kept := map[string][16]byte{}
	for _, name := range names {
		if id := old.Topic(name).ID; im.DeletedTopic(id) != nil || im.Undeleted(id) != nil {
			kept[name] = id
		}
	}
	if len(kept) > 0 && r.hooks.TopicsKept != nil {
		r.hooks.TopicsKept(kept)
	}
}

// announceUndeletions calls the hook if a topic of old is no longer deleted in im.
func (r *Reconciler) announceUndeletions(old, im *cluster.Image) {
	if r.hooks.DeletionsEnded == nil || !im.DeletedChanged(old) {
		return
	}
	var purged [][16]byte
	ended := false
	for t := range old.DeletedTopics() {
		if im.DeletedTopic(t.ID) != nil {
			continue
		}
		ended = true
		if im.TopicByID(t.ID) == nil {
			purged = append(purged, t.ID)
		}
	}
	if ended {
		r.hooks.DeletionsEnded(purged)
	}
}

// leadUndeleted makes a replica of an undeleted topic the leader, and ends the transactions that
// were open at the deletion. No client may write before that, because the next marker of a producer
// would end its old transaction too.
func (r *Reconciler) leadUndeleted(
	u *cluster.UndeletedTopic, replica *partition.Partition, p *cluster.Partition,
) error {
	ending := func(txn partition.OpenTransaction, old bool) (commit, ends bool) {
		for _, e := range u.Endings {
			if e.Partition == replica.Index() && e.ProducerID == txn.ProducerID &&
				e.FirstOffset == txn.FirstOffset &&
				(old || txn.FirstOffset < replica.Offsets().Start) {
				return e.Commit, true
			}
		}
		return false, old
	}
	if replica.Offsets().LeaderEpoch != p.LeaderEpoch {
		replica.SetRestoring(true)
	}
	if err := r.roles.lead(replica, p); err != nil {
		return err
	}
	markers, err := replica.PendingMarkers(u.LeaderEpoch, ending)
	if len(markers) > 0 {
		r.log.Info("ending transactions that were open when the topic was deleted",
			"topic", replica.Topic(), "partition", replica.Index(), "transactions", len(markers))
	}
	if err == nil {
		err = replica.EndTransactions(markers, p.LeaderEpoch)
	}
	if err == nil {
		replica.SetRestoring(false)
	}
	return err
}

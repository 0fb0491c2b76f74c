package reconcile

import (
	"cmp"
	"slices"

	"oncelog/cluster"
	"oncelog/partition"
)

// leave ends the role and the coordinator of a replica that has been reassigned to other nodes.
func (r *Reconciler) leave(t *cluster.Topic, index int32) {
	p := &t.Partitions[index]
	if replica := r.replicas.Get(t.Name, index); replica != nil {
		_ = r.roles.resign(replica, p) // resign fails only for a replica that is offline.
		r.roles.forget(replica)
	}
	if t.Internal {
		r.hooks.Unload(t.Name, index, p.LeaderEpoch)
	}
	delete(r.repairs, replicaID{t.ID, index})
}

// release deletes a replica that has been reassigned, unless the newest image adds it again: the
// heartbeats may already have offered its log for an election. If the partition has lost all its
// complete replicas since, this one may have the most records, and its files are kept. So they
// are after a recovery.
func (r *Reconciler) release(t *cluster.Topic, index int32, recovered bool) {
	p := &cmp.Or(r.images.Image().TopicByID(t.ID), t).Partitions[index]
	if slices.Contains(p.Replicas, r.nodeID) {
		return
	}
	log := r.log.With("topic", t.Name, "partition", index)
	keep := recovered || len(p.ISR)+len(p.ELR) == 0
	r.guardTrimmed(t, index)
	keep = keep || r.keepMirroredTail(t, index) != nil
	switch err := r.replicas.Release(t.Name, index, keep); {
	case err != nil:
		r.failed[t.Name] = true
		log.Error("replica cannot be deleted", "error", err)
	case keep:
		log.Warn("replica was reassigned, but no other is complete; marking it as stray")
	default:
		log.Info("deleted a replica that was reassigned", "replicas", p.Replicas)
	}
}

// guardTrimmed precedes a release. At a start, the mirror has told the replica nothing yet.
func (r *Reconciler) guardTrimmed(t *cluster.Topic, index int32) {
	replica := r.replicas.Get(t.Name, index)
	guards := r.hooks.GuardsTrimmed
	if replica == nil || guards == nil {
		return
	}
	if below := guards(r.images.Image(), t.ID, index); below > 0 {
		replica.Mirror().KeepTrimmed(below)
	}
}

// keepMirroredTail sets the records aside that a reassigned replica may have copied alone. The
// mirror's source has committed them, also above the high watermark, and may be gone.
func (r *Reconciler) keepMirroredTail(t *cluster.Topic, index int32) error {
	replica := r.replicas.Get(t.Name, index)
	epoch := t.Partitions[index].LeaderEpoch
	if replica == nil || replica.Err() != nil || t.Name == cluster.MirrorSamples {
		return nil
	}
	m := r.images.Image().Mirror()
	switch cuts := m.CutsOf(t); {
	case m.Phase == cluster.Copying:
		return replica.Mirror().SetAsideTail(replica.Offsets().HW, epoch)
	case int(index) < len(cuts) && partition.LastEpoch(replica).Epoch <= cuts[index].Epoch &&
		epoch > cuts[index].Epoch:
		return replica.Mirror().SetAsideTail(cuts[index].End, epoch)
	}
	return nil
}

// holds reports whether this node has a replica of a partition, or has one according to t, which
// may be nil. A replica that moves between log directories is briefly in neither.
func (r *Reconciler) holds(name string, t *cluster.Topic, index int) bool {
	return t != nil && index < len(t.Partitions) &&
		slices.Contains(t.Partitions[index].Replicas, r.nodeID) ||
		r.replicas.Get(name, int32(index)) != nil
}

// predates reports whether a replica was last written before the partition's leader epoch, which a
// reassignment raises. Otherwise the metadata is older than the replica, and may be wrong about it.
func predates(replica *partition.Partition, p *cluster.Partition) bool {
	return replica.Err() != nil || partition.LastEpoch(replica).Epoch < p.LeaderEpoch
}

// elsewhere reports whether an added replica, which may be nil, is outside its assigned directory.
// That happens if it was reassigned to other nodes and back between two images.
func (r *Reconciler) elsewhere(replica *partition.Partition, p *cluster.Partition) bool {
	return replica != nil && slices.Contains(p.Adding, r.nodeID) && !r.withdrawn(p) &&
		r.replicas.DirectoryOf(replica) != p.Directory(r.nodeID)
}

// online reports whether the directory of a replica, which may be nil, is usable.
func (r *Reconciler) online(replica *partition.Partition) bool {
	return replica != nil && slices.Contains(r.replicas.IDs(), r.replicas.DirectoryOf(replica))
}

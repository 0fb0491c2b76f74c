package reconcile

import (
	"slices"

	"oncelog/cluster"
	"oncelog/partition"
)

// leave ends the role and the coordinator of a replica that has been reassigned to other nodes.
func (r *Reconciler) leave(t *cluster.Topic, index int32) {
	p := &t.Partitions[index]
	if replica := r.replicas.Get(t.Name, index); replica != nil {
		_ = r.roles.resign(replica, p) // it fails only for a replica that is offline
		r.roles.forget(replica)
	}
	if t.Internal {
		r.hooks.Unload(t.Name, index, p.LeaderEpoch)
	}
	delete(r.repairs, replicaID{t.ID, index})
}

// release deletes a replica that has been reassigned. If the partition has lost all its complete
// replicas since, this one may have the most records, and its files are kept.
func (r *Reconciler) release(t *cluster.Topic, index int32) {
	p := &t.Partitions[index]
	log, keep := r.log.With("topic", t.Name, "partition", index), len(p.ISR)+len(p.ELR) == 0
	switch err := r.replicas.Release(t.Name, index, keep); {
	case err != nil:
		log.Error("replica cannot be deleted", "error", err)
	case keep:
		log.Warn("replica was reassigned, but no other is complete; marking it as stray")
	default:
		log.Info("deleted a replica that was reassigned", "replicas", p.Replicas)
	}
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

package reconcile

import (
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/partition"
)

// A faulty replica is replaced with a new copy. The replica's directory in the metadata records
// each step, so a repair continues after a restart:
//
//  1. cluster.LostDirectory takes the replica out of the ISR, and another one leads. The last
//     available copy skips this step and serves what it can.
//  2. After a delay, and only while another node leads, cluster.DiscardedDirectory makes the
//     controller stop counting the replica as complete. The delay lets a fault that all replicas
//     share appear before any is discarded, and it grows if the new copy fails too.
//  3. The node replaces the replica with an empty one and records its real directory. The replica
//     then follows the leader and joins the ISR.
//
// cluster.Controller.AssignDirectories starts at step 2 for a replica without a fault. So does a
// recovery, with cluster.OverruledDirectory; such a replica is never offered for an election.
//
// Step 2 never comes if the partition waits for this replica as its last leader. So a node that
// finds the replica in none of its directories reports that, and starts with an empty one.

const (
	repairInterval = time.Second // between checks while a replica is being repaired
	minRepairDelay = 5 * time.Second
	// keptCopies is the ISR size from which a discarded replica is deleted instead of kept.
	keptCopies = 2
)

// A repair is the state of a replica that has been faulty recently.
type repair struct {
	delay  time.Duration // before step 2
	due    time.Time     // of step 2; zero unless the replica waits for it
	seen   time.Time     // when the replica last needed repair
	kept   bool          // a stray directory holds an earlier copy
	logged bool          // step 3 has failed, which has been logged
}

// A replicaID identifies a partition by topic ID and index.
type replicaID struct {
	topic [16]byte
	index int32
}

// withdrawn reports whether this node's replica is between steps 1 and 3.
func (r *Reconciler) withdrawn(p *cluster.Partition) bool { return p.Withdrawn(r.nodeID) }

// dispensable reports whether another node leads and has everything that this replica has
// committed, whichever replica is elected next.
func (r *Reconciler) dispensable(p *cluster.Partition) bool {
	return p.Leader >= 0 && !r.complete(p)
}

// complete reports whether an election may rely on this node's replica.
func (r *Reconciler) complete(p *cluster.Partition) bool {
	return slices.Contains(p.ISR, r.nodeID) || slices.Contains(p.ELR, r.nodeID)
}

// discarded reports whether step 3 is due.
func (r *Reconciler) discarded(p *cluster.Partition) bool {
	dir := p.Directory(r.nodeID)
	return (dir == cluster.DiscardedDirectory || r.overruled(p)) && r.dispensable(p)
}

func (r *Reconciler) overruled(p *cluster.Partition) bool { return p.Overruled(r.nodeID) }

// fault returns the fault of a replica. A missing one has failed if it is withdrawn.
func (r *Reconciler) fault(replica *partition.Partition, p *cluster.Partition) partition.Fault {
	switch {
	case replica != nil:
		return r.replicas.Fault(replica)
	case r.withdrawn(p):
		return partition.Failed
	}
	return partition.NoFault
}

// watch starts the repair of a replica if it needs one.
func (r *Reconciler) watch(t *cluster.Topic, index int32) {
	p := &t.Partitions[index]
	id := replicaID{t.ID, index}
	if len(p.Replicas) == 1 || r.repairs[id] != nil {
		return
	}
	replica := r.replicas.Get(t.Name, index)
	if r.withdrawn(p) || r.fault(replica, p) != partition.NoFault || r.elsewhere(replica, p) {
		r.repairs[id] = &repair{seen: time.Now()}
	}
}

// repairAll takes the next step of each repair. A step that fails is repeated by the next call.
func (r *Reconciler) repairAll(now time.Time) {
	var placements []cluster.Placement
	for id, state := range r.repairs {
		t := r.image.TopicByID(id.topic)
		if t == nil {
			delete(r.repairs, id)
			continue
		}
		dir := r.repair(t, id.index, state, now)
		if dir != t.Partitions[id.index].Directory(r.nodeID) {
			placements = append(placements,
				cluster.Placement{TopicID: id.topic, Index: id.index, Directory: dir})
		}
		if now.Sub(state.seen) > 10*maxBackoff {
			delete(r.repairs, id)
		}
	}
	if len(placements) == 0 {
		return
	}
	if err := r.hooks.Assign(placements); err != nil {
		r.log.Warn("cannot report faulty replicas to the controller", "error", err)
	}
}

// repair returns the directory that the metadata should have for a replica.
func (r *Reconciler) repair(t *cluster.Topic, index int32, state *repair, now time.Time) [16]byte {
	p := &t.Partitions[index]
	replica := r.replicas.Get(t.Name, index)
	dir := p.Directory(r.nodeID)
	fault := r.fault(replica, p)
	if !r.withdrawn(p) {
		state.due = time.Time{}
		if fault == partition.NoFault {
			if r.online(replica) {
				return r.replicas.DirectoryOf(replica)
			}
			return dir
		}
		state.seen = now
		// A replica without space is retried in place, unless the ISR waits for it.
		needless := fault == partition.NoSpace && !slices.Contains(p.ISR, r.nodeID)
		if needless || !r.image.HasSubstitute(p, r.nodeID) {
			return dir
		}
		return cluster.LostDirectory
	}
	state.seen = now
	if state.due.IsZero() {
		state.delay = min(max(minRepairDelay, 2*state.delay), maxBackoff)
		state.due = now.Add(state.delay)
	}
	switch {
	case r.discarded(p):
		return r.replace(t, index, replica, state)
	case r.overruled(p):
		return dir
	case p.Leader < 0 && replica == nil && len(r.replicas.IDs()) == len(r.replicas.Directories()):
		return [16]byte{}
	case fault == partition.NoFault,
		p.Leader < 0 && fault != partition.Failed: // a faulty leader is better than none
		return r.replicas.DirectoryOf(replica)
	case p.Leader < 0, now.Before(state.due):
		return dir
	case fault == partition.NoSpace:
		return r.replicas.DirectoryOf(replica)
	}
	return cluster.DiscardedDirectory
}

// replace replaces a replica, which may be nil, with an empty one and returns its directory.
func (r *Reconciler) replace(
	t *cluster.Topic, index int32, old *partition.Partition, state *repair,
) (dir [16]byte) {
	p := &t.Partitions[index]
	var err error
	if old != nil {
		dir = r.replicas.DirectoryOf(old)
		if !r.online(old) {
			return p.Directory(r.nodeID) // the whole directory is offline until the next start
		}
		keep := (len(p.ISR) < keptCopies && !state.kept || r.overruled(p)) && old.Size() > 0
		r.roles.forget(old)
		err = r.replicas.Discard(old, keep)
		state.kept = state.kept || keep && err == nil
	}
	if err == nil {
		var empty *partition.Partition
		cfg := r.hooks.TopicConfig(t.Name)
		empty, err = r.replicas.Create(dir, t.Name, t.ID, index, cfg, time.Now())
		if err == nil {
			return r.replicas.DirectoryOf(empty)
		}
	}
	if !state.logged {
		state.logged = true
		r.log.Warn("cannot replace replica, retrying",
			"topic", t.Name, "partition", index, "error", err)
	}
	return p.Directory(r.nodeID)
}

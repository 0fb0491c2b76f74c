package reconcile

import (
	"math"
	"runtime"
	"slices"
	"sync"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/partition"
)

// replicaWork is the input and the result of reconciling one partition.
type replicaWork struct {
	topic   *cluster.Topic
	config  *config.Topic
	index   int32
	offline bool // its log directory cannot be used
	replica *partition.Partition
	err     error
}

// applyReplicas reconciles replicas in parallel, because each may wait for its disk. It then loads
// or unloads their coordinators. A follower fetches, and so truncates, only after that.
func (r *Reconciler) applyReplicas(im *cluster.Image, work []replicaWork) {
	next := make(chan *replicaWork)
	var workers sync.WaitGroup
	for range min(len(work), 4*runtime.GOMAXPROCS(0)) {
		workers.Go(func() {
			for w := range next {
				w.replica, w.err = r.applyReplica(im, w)
			}
		})
	}
	for i := range work {
		next <- &work[i]
	}
	close(next)
	workers.Wait()
	for i := range work {
		w := &work[i]
		p := &w.topic.Partitions[w.index]
		switch {
		case w.err != nil:
			r.failed[w.topic.Name] = true
			if w.replica == nil || w.replica.Err() == nil { // an offline replica has logged why
				r.log.Error("cannot bring replica online",
					"topic", w.topic.Name, "partition", w.index, "error", w.err)
			}
		case w.replica == nil || !w.topic.Internal || im.Mirroring():
		case p.Leader == r.nodeID:
			r.hooks.Load(w.topic.Name, w.index, p.LeaderEpoch, w.replica)
		default:
			r.hooks.Unload(w.topic.Name, w.index, p.LeaderEpoch)
		}
		switch {
		case w.err != nil || w.replica == nil || p.Leader == r.nodeID:
		case r.withdrawn(p):
			r.roles.forget(w.replica) // the controller would not admit it to the ISR
		default:
			w.replica.SetSuccessor(p.Moving() && !slices.Contains(p.ISR, r.nodeID))
			r.roles.follow(w.replica, p)
		}
		r.watch(w.topic, w.index)
	}
}

// applyReplica creates a replica if necessary and sets its leadership. It returns nil if the
// replica is missing and its directory cannot be used.
func (r *Reconciler) applyReplica(im *cluster.Image, w *replicaWork) (*partition.Partition, error) {
	t := w.topic
	index := w.index
	p := &t.Partitions[index]
	replica := r.replicas.Get(t.Name, index)
	if r.stuck[replicaID{t.ID, index}] { // An empty replica would take the place of the records.
		return nil, errNotRevived
	}
	if r.elsewhere(replica, p) && !r.online(replica) && r.dispensable(p) {
		r.roles.forget(replica)
		_ = r.replicas.Release(t.Name, index, false) // a later start retires what remains
		replica = nil
	}
	if replica != nil && !w.offline && r.dispensable(p) {
		if err := r.replicas.DiscardDamaged(replica); err != nil {
			return nil, err
		}
	}
	// Create also reloads a replica that failed to load on a full disk.
	if replica == nil || replica.TopicID() != t.ID || replica.Err() != nil && !w.offline {
		if w.offline {
			return nil, nil
		}
		var err error
		replica, err = r.replicas.Create(p.Directory(r.nodeID), t.Name, t.ID, index, w.config,
			time.Now())
		if err != nil {
			return nil, err
		}
	}
	if r.complete(p) {
		replica.Tier().MarkComplete()
	}
	undeleted := im.Undeleted(t.ID)
	if undeleted != nil && undeleted.Renamed {
		undeleted = nil
	}
	if undeleted == nil {
		replica.SetRestoring(im.Restoring(t.ID) != nil)
	}
	if err := r.applyMirror(im.Mirror(), t, index, replica.Mirror()); err != nil {
		return replica, err
	}
	if p.Leader != r.nodeID {
		if undeleted != nil {
			defer replica.SetRestoring(false) // leadUndeleted may have failed.
		}
		err := r.roles.resign(replica, p)
		if p.Leader < 0 && p.Moving() && !replica.IsSynced() { // See cluster.ReportLogEnds.
			_ = replica.Sync() // Afterwards the log is durable, or the replica is offline.
		}
		return replica, err
	}
	l := im.RemoteLog(t.ID, index)
	tier := partition.TierRange{Start: l.Start, End: l.End, LastEpoch: l.LastEpoch}
	if err := replica.Tier().Align(tier, p.LeaderEpoch, time.Now()); err != nil {
		return replica, err
	}
	if undeleted != nil {
		return replica, r.leadUndeleted(undeleted, replica, p)
	}
	return replica, r.roles.lead(replica, p)
}

// applyMirror prepares a replica for its role in a cluster that copies another, or has done so. One
// outside the ISR may still have records beyond the end of the mirrored log. It is not compacted,
// and it drops them before an election can prefer it for them.
func (r *Reconciler) applyMirror(
	m cluster.Mirror, t *cluster.Topic, index int32, replica partition.Mirror,
) error {
	p := &t.Partitions[index]
	cuts := m.CutsOf(t)
	// Without the ids, only the epoch tells a later topic of the same name.
	hasCut := int(index) < len(cuts) && p.LeaderEpoch > cuts[index].Epoch
	if hasCut {
		replica.PromotedAt(partition.EpochEnd{
			Epoch: cuts[index].Epoch, EndOffset: cuts[index].End,
		})
	}
	replica.SetCopy(m.Phase == cluster.Copying || m.Phase == cluster.Sealing)
	if m.Phase == cluster.Promoted {
		_ = replica.DropReplacement() // After an error, the next start tries again.
	}
	switch inSync := slices.Contains(p.ISR, r.nodeID); {
	case t.Name == cluster.MirrorSamples:
	case m.Phase == cluster.Copying:
		replica.Mark(p.LeaderEpoch)
	case m.Phase == cluster.Promoted && inSync:
		replica.KeepFrom(math.MaxInt64)
	case !hasCut:
	case p.Leader == r.nodeID, m.Phase == cluster.Promoted && !replica.Empty():
		return replica.Cut(cuts[index].End, cuts[index].Epoch, p.LeaderEpoch, time.Now())
	}
	return nil
}

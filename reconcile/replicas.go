package reconcile

import (
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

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
func (r *Reconciler) applyReplicas(work []replicaWork) {
	next := make(chan *replicaWork)
	var workers sync.WaitGroup
	for range min(len(work), 4*runtime.GOMAXPROCS(0)) {
		workers.Go(func() {
			for w := range next {
				w.replica, w.err = r.applyReplica(w)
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
		case w.replica == nil || !w.topic.Internal:
		case p.Leader == r.nodeID:
			r.hooks.Load(w.topic.Name, w.index, p.LeaderEpoch, w.replica)
		default:
			r.hooks.Unload(w.topic.Name, w.index, p.LeaderEpoch)
		}
		if w.err == nil && w.replica != nil && p.Leader != r.nodeID {
			r.roles.follow(w.replica, p)
		}
	}
	r.surrender(work)
}

// lostDirectory is Kafka's id for a log directory that no broker has.
var lostDirectory = [16]byte{15: 1}

// surrender takes failed replicas out of their ISRs, so that others lead and nobody waits for them.
// The next start records their real directory again. After an error, the topic's retry repeats it.
func (r *Reconciler) surrender(work []replicaWork) {
	var lost []cluster.Placement
	for i := range work {
		w := &work[i]
		isr := w.topic.Partitions[w.index].ISR
		if w.err != nil && w.replica != nil && errors.Is(w.replica.Err(), kerr.KafkaStorageError) &&
			len(isr) > 1 && slices.Contains(isr, r.nodeID) {
			lost = append(lost,
				cluster.Placement{TopicID: w.topic.ID, Index: w.index, Directory: lostDirectory})
		}
	}
	if len(lost) == 0 {
		return
	}
	if err := r.hooks.Assign(lost); err != nil {
		r.log.Warn("cannot report offline replicas to the controller", "error", err)
	}
}

// applyReplica creates a replica if necessary and sets its leadership. It returns nil if the
// replica is missing and its directory cannot be used.
func (r *Reconciler) applyReplica(w *replicaWork) (*partition.Partition, error) {
	t, index := w.topic, w.index
	p := &t.Partitions[index]
	replica := r.replicas.Get(t.Name, index)
	// A replica that is neither in sync nor eligible has nothing that another leader lacks.
	if replica != nil && p.Leader >= 0 && !w.offline &&
		!slices.Contains(p.ISR, r.nodeID) && !slices.Contains(p.ELR, r.nodeID) {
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
		if replica, err = r.replicas.Create(p.Directory(r.nodeID), t.Name, t.ID, index, w.config,
			time.Now()); err != nil {
			return nil, err
		}
	}
	if p.Leader != r.nodeID {
		return replica, r.roles.resign(replica, p)
	}
	return replica, r.roles.lead(replica, p)
}

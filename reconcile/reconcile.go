package reconcile

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/partition"
)

// Bounds of the exponential backoff after a storage error.
const (
	minBackoff = time.Second
	maxBackoff = time.Minute
)

// A Reconciler applies the cluster metadata to this node. It compares each image with the previous
// one, creates, leads and deletes replicas, loads and unloads coordinators, and applies dynamic
// configs. The first round runs in Start, and all others on one goroutine.
//
// Only the reconciler starts and stops replicas and coordinators. The exceptions are a move
// between log directories and a failure, which are reported to Revisit.
type Reconciler struct {
	// Immutable.
	nodeID   int32
	images   ImageSource
	replicas *partition.LogDirs
	hooks    Hooks
	roles    replicaRoles
	log      *slog.Logger

	// Owned by the goroutine.
	image   *cluster.Image  // the last image applied, except for the topics in failed
	failed  map[string]bool // topics to retry after a storage error
	repairs map[replicaID]*repair
	stuck   map[replicaID]bool // see reviveReplicas

	mu      sync.Mutex
	applied int64            // index of image
	changed chan struct{}    // closed and replaced when applied advances
	stale   []topicPartition // replicas to revisit

	wake        chan struct{} // capacity 1; signals that stale is not empty
	reconfigure chan struct{} // capacity 1; see Reconfigure

	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// A topicPartition identifies a partition by topic name and index.
type topicPartition struct {
	topic string
	index int32
}

// An ImageSource publishes the cluster metadata.
type ImageSource interface {
	Image() *cluster.Image
	Changed() <-chan struct{}
}

// Hooks apply metadata changes to everything except replicas. They are never called
// concurrently.
type Hooks struct {
	Load          func(topic string, index, epoch int32, p *partition.Partition)
	Unload        func(topic string, index, epoch int32)
	TopicsDeleted func(names []string)
	SetConfig     func(clusterDefault, perBroker map[string]string) *config.Broker
	TopicConfig   func(name string) *config.Topic
	Assign        func([]cluster.Placement) error // records the directories of replicas
	// Cordon, if not nil, reports the cordoned log directories when the image has others.
	Cordon func(dirs [][16]byte)
	// TopicsKept, if not nil, precedes TopicsDeleted. It gets the ids of the topics that can be
	// undeleted or have been, by their former names.
	TopicsKept func(ids map[string][16]byte)
	// DeletionsEnded, if not nil, is called when deleted topics have been undeleted or purged.
	DeletionsEnded func(purged [][16]byte)
	// HasOnlyCopy, if not nil, reports whether the replicas of a topic outlast it as strays.
	HasOnlyCopy func(im *cluster.Image, topicID [16]byte) bool
	// GuardsTrimmed, if not nil, gives the argument of partition.Mirror.KeepTrimmed.
	GuardsTrimmed func(im *cluster.Image, topicID [16]byte, index int32) int64
}

// New returns a reconciler for a single node. It does nothing until Start.
func New(
	nodeID int32, images ImageSource, replicas *partition.LogDirs, hooks Hooks,
	log *slog.Logger,
) *Reconciler {
	return &Reconciler{
		nodeID: nodeID, images: images, replicas: replicas, hooks: hooks, log: log,
		roles: singleRoles{}, repairs: map[replicaID]*repair{},
		failed: map[string]bool{}, changed: make(chan struct{}), wake: make(chan struct{}, 1),
		reconfigure: make(chan struct{}, 1),
	}
}

// Start applies the current image and then follows changes until Stop is called.
func (r *Reconciler) Start() {
	im := r.sortReplicas()
	found := r.misplaced(im)
	found = append(found, r.giveUpLost(im)...)
	if len(found) > 0 {
		r.log.Info("replicas have changed log directories", slog.Int("replicas", len(found)))
		if err := r.hooks.Assign(found); err != nil {
			r.log.Error("cannot record replica directories in the metadata", "error", err)
		}
		im = r.sortReplicas() // A topic may have been deleted meanwhile.
	}
	r.applyConfigs(nil, im, allConfigs(im))
	r.applyTopics(nil, im, topicNames(im))
	r.markApplied(im)
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	r.wg.Go(func() { r.run(ctx) })
}

// sortReplicas leaves open only the replicas that the current image has, and returns that image.
func (r *Reconciler) sortReplicas() *cluster.Image {
	im := r.images.Image()
	r.KeepMissed(im)
	r.removeStrays(im)
	r.stuck = r.reviveReplicas(im)
	return im
}

// Stop waits for the current round and starts no other.
func (r *Reconciler) Stop() {
	r.cancel()
	r.wg.Wait()
}

func (r *Reconciler) run(ctx context.Context) {
	backoff := minBackoff
	var retry <-chan time.Time
	for {
		changed := r.images.Changed()
		if im := r.images.Image(); im.Index != r.image.Index {
			r.apply(im)
			continue
		}
		var tick <-chan time.Time
		r.repairAll(time.Now())
		if len(r.repairs) > 0 {
			tick = time.After(repairInterval)
		}
		if len(r.failed) == 0 {
			retry = nil
			backoff = minBackoff
		} else if retry == nil {
			retry = time.After(backoff)
			backoff = min(2*backoff, maxBackoff)
		}
		select {
		case <-changed:
		case <-tick:
		case <-retry:
			retry = nil
			r.retryFailed()
		case <-r.wake:
			r.revisit()
		case <-r.reconfigure:
			r.applyConfigs(r.image, r.image, allConfigs(r.image))
		case <-ctx.Done():
			return
		}
	}
}

// apply applies the difference between im and the last image.
func (r *Reconciler) apply(im *cluster.Image) {
	old := r.image
	delta, known := im.Since(old)
	if !known || old.Mirror().Phase != im.Mirror().Phase {
		delta.Topics = append(topicNames(old), topicNames(im)...)
		delta.Configs = allConfigs(im)
	}
	if !maps.Equal(old.SharedSettings(), im.SharedSettings()) {
		delta.Configs = allConfigs(im)
	}
	r.applyConfigs(old, im, delta.Configs)
	slices.Sort(delta.Topics)
	r.applyTopics(old, im, slices.Compact(delta.Topics))
	r.announceUndeletions(old, im)
	r.markApplied(im)
}

func (r *Reconciler) markApplied(im *cluster.Image) {
	r.image = im
	if b := im.Broker(r.nodeID); b != nil && r.hooks.Cordon != nil {
		if dirs := r.replicas.Cordoned(); !slices.Equal(dirs, b.Cordoned) {
			r.hooks.Cordon(dirs)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = im.Index
	close(r.changed)
	r.changed = make(chan struct{})
}

// Progress returns the index of the applied image, and a channel that is closed when it advances.
func (r *Reconciler) Progress() (int64, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.applied, r.changed
}

// Await blocks until the image with the given index has been applied or ctx is done.
func (r *Reconciler) Await(ctx context.Context, index int64) error {
	for {
		done, changed := r.Progress()
		if done >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *Reconciler) retryFailed() {
	names := slices.Sorted(maps.Keys(r.failed))
	clear(r.failed)
	r.applyTopics(r.image, r.image, names)
}

func topicNames(im *cluster.Image) []string {
	names := make([]string, 0, im.NumTopics())
	for t := range im.Topics() {
		names = append(names, t.Name)
	}
	return names
}

// removeStrays marks as stray the replicas on disk that the metadata does not assign to this node.
// Their topic may have been deleted or recreated while the node was down. It deletes those that
// were reassigned meanwhile.
func (r *Reconciler) removeStrays(im *cluster.Image) {
	var strays []*partition.Partition
	for p := range r.replicas.All() {
		t := im.Topic(p.Topic())
		// A replica without a topic ID is matched by name.
		noID := p.TopicID() == [16]byte{}
		switch {
		case t == nil || t.ID != p.TopicID() && !noID || int(p.Index()) >= len(t.Partitions):
			strays = append(strays, p)
		case slices.Contains(t.Partitions[p.Index()].Replicas, r.nodeID):
		case noID || !predates(p, &t.Partitions[p.Index()]):
			strays = append(strays, p)
		default:
			r.release(t, p.Index(), false)
		}
	}
	for _, p := range strays {
		r.markStray(p)
	}
}

func (r *Reconciler) markStray(p *partition.Partition) {
	r.log.Warn("replica is not in the metadata, marking it as stray",
		"topic", p.Topic(), "partition", p.Index())
	if err := r.replicas.Stray(p); err != nil {
		r.log.Error("cannot mark replica as stray",
			"topic", p.Topic(), "partition", p.Index(), "error", err)
	}
}

// applyTopics reconciles the replicas of the named topics. names must be sorted. It skips the
// partitions that have not changed since old, unless old is im or in another phase of a mirror.
func (r *Reconciler) applyTopics(old, im *cluster.Image, names []string) {
	var work, left []replicaWork
	skips := old != nil && old != im && old.Mirror().Phase == im.Mirror().Phase
	// What a recovered image lacks may be of another history, in which nobody has deleted it.
	recovered := old != nil && im.RecoveredSince(old)
	deleted := r.removeTopics(old, im, names, recovered)
	for _, name := range names {
		var before *cluster.Topic
		if old != nil {
			before = old.Topic(name)
		}
		now := im.Topic(name)
		if before != nil && (now == nil || now.ID != before.ID) {
			before = nil
		}
		if now == nil {
			delete(r.failed, name)
			continue
		}
		cfg := r.hooks.TopicConfig(name)
		for i := range now.Partitions {
			p := &now.Partitions[i]
			offline := im.Offline(p, r.nodeID)
			unchanged := skips && before != nil && i < len(before.Partitions) &&
				before.Partitions[i].PartitionEpoch == p.PartitionEpoch &&
				old.Offline(&before.Partitions[i], r.nodeID) == offline
			switch {
			case unchanged:
			case slices.Contains(p.Replicas, r.nodeID):
				work = append(work,
					replicaWork{topic: now, config: cfg, index: int32(i), offline: offline})
			case r.holds(name, before, i):
				r.leave(now, int32(i))
				left = append(left, replicaWork{topic: now, index: int32(i)})
			}
		}
	}
	if len(deleted) > 0 {
		r.announceKept(old, im, deleted)
		r.hooks.TopicsDeleted(deleted)
	}
	if old == nil || old == im || im.DeletedChanged(old) {
		r.stuck = r.reviveReplicas(im)
	}
	r.applyReplicas(im, work)
	for _, w := range left { // last, because it may wait for the disk
		r.release(w.topic, w.index, recovered)
	}
}

// removeTopics deletes the replicas of those named topics of old that im lacks, unless they can be
// undeleted. After a recovery, it keeps them as strays. It returns the names of these topics.
func (r *Reconciler) removeTopics(
	old, im *cluster.Image, names []string, recovered bool,
) (deleted []string) {
	if old == nil {
		return nil
	}
	var held []replicaWork
	var keep []partition.Keeping
	strays := map[[16]byte]bool{}
	only := r.hooks.HasOnlyCopy
	for _, name := range names {
		t := old.Topic(name)
		if now := im.Topic(name); t == nil || now != nil && now.ID == t.ID {
			continue
		}
		deleted = append(deleted, name)
		strays[t.ID] = recovered || only != nil && (only(im, t.ID) || only(old, t.ID))
		held = append(held, r.stopReplicas(t)...)
		keep = append(keep, r.keeping(im, name, t.ID, !recovered)...)
	}
	if keep != nil {
		r.replicas.Keep(keep)
	}
	for _, w := range held {
		replica := r.replicas.Get(w.topic.Name, w.index)
		if replica == nil && im.TopicByID(w.topic.ID) != nil {
			continue // It has only been renamed, so the records that it has set aside stay.
		}
		if replica != nil && strays[w.topic.ID] {
			r.markStray(replica)
		} else if err := r.replicas.Delete(w.topic.Name, w.index); err != nil {
			r.log.Error("replica cannot be deleted",
				"topic", w.topic.Name, "partition", w.index, "error", err)
		}
	}
	return deleted
}

// stopReplicas ends the roles of this node's replicas of t, and returns those.
func (r *Reconciler) stopReplicas(t *cluster.Topic) (held []replicaWork) {
	for i := range t.Partitions {
		if !r.holds(t.Name, t, i) {
			continue
		}
		held = append(held, replicaWork{topic: t, index: int32(i)})
		if t.Internal {
			r.hooks.Unload(t.Name, int32(i), t.Partitions[i].LeaderEpoch)
		}
		if replica := r.replicas.Get(t.Name, int32(i)); replica != nil {
			r.roles.forget(replica)
		}
	}
	return held
}

// misplaced returns the replicas whose log directory differs from the one in the metadata. If an
// interrupted move left two copies of a partition, it marks the unassigned copy as stray.
func (r *Reconciler) misplaced(im *cluster.Image) (found []cluster.Placement) {
	var elsewhere []*partition.Partition
	assigned := map[topicPartition]bool{} // has a copy in its assigned directory
	for p := range r.replicas.All() {
		t := im.Topic(p.Topic())
		switch {
		case t == nil || t.ID != p.TopicID() || int(p.Index()) >= len(t.Partitions):
		case r.discarded(&t.Partitions[p.Index()]), r.overruled(&t.Partitions[p.Index()]):
		case r.replicas.DirectoryOf(p) == t.Partitions[p.Index()].Directory(r.nodeID):
			assigned[topicPartition{p.Topic(), p.Index()}] = true
		default:
			elsewhere = append(elsewhere, p)
		}
	}
	for _, p := range elsewhere {
		if assigned[topicPartition{p.Topic(), p.Index()}] {
			r.markStray(p)
			continue
		}
		found = append(found, cluster.Placement{
			TopicID: p.TopicID(), Index: p.Index(), Directory: r.replicas.DirectoryOf(p),
		})
	}
	return found
}

// Revisit schedules a replica that has moved or has a fault to be reconciled again. It does not
// block.
func (r *Reconciler) Revisit(topic string, index int32) {
	r.mu.Lock()
	r.stale = append(r.stale, topicPartition{topic, index})
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *Reconciler) revisit() {
	r.mu.Lock()
	stale := r.stale
	r.stale = nil
	r.mu.Unlock()
	var names []string
	for _, name := range stale {
		t := r.image.Topic(name.topic)
		p := r.replicas.Get(name.topic, name.index)
		serves := p != nil && r.replicas.Fault(p) == partition.Unreadable
		if t != nil && t.Internal && int(name.index) < len(t.Partitions) && !serves {
			r.hooks.Unload(name.topic, name.index, t.Partitions[name.index].LeaderEpoch)
		}
		names = append(names, name.topic)
	}
	slices.Sort(names)
	r.applyTopics(r.image, r.image, slices.Compact(names))
}

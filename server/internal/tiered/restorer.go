package tiered

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/sleep"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

const restoreWorkers = 4

// A restorer fills the partitions of restored topics that this node leads.
type restorer struct {
	link     *link
	tiering  *Tiering
	replicas func() *partition.LogDirs
	admit    func(p *partition.Partition, bytes int) error
	workers  semaphore

	opening semaphore // held while a backup is opened

	mu      sync.Mutex
	sources map[string]*bucket.Source // by key
	jobs    map[bucket.LogID]*restoreJob
}

// A restoreJob fills one partition during one leader epoch.
type restoreJob struct {
	bucket.LogID
	epoch  int32
	cancel context.CancelFunc
	bytes  atomic.Int64
	done   atomic.Bool
	failed atomic.Pointer[error] // the last attempt
}

func newRestorer(l *link, t *Tiering, o Options) *restorer {
	return &restorer{
		link: l, tiering: t, replicas: o.Replicas, admit: o.AdmitCopy,
		workers: make(semaphore, restoreWorkers), opening: make(semaphore, 1),
		jobs: map[bucket.LogID]*restoreJob{}, sources: map[string]*bucket.Source{},
	}
}

func (r *restorer) run() {
	for {
		changed := r.link.imageChanged()
		r.assignJobs(r.link.node.Image())
		select {
		case <-changed:
		case <-r.link.tasks.ctx.Done():
			return
		}
	}
}

func (r *restorer) assignJobs(im *cluster.Image) {
	led := map[bucket.LogID]int32{}
	for _, restore := range im.Restores() {
		if t := im.TopicByID(restore.TopicID); t != nil &&
			restore.Phase == report.RestoringRecords {
			for i, p := range t.Partitions {
				if p.Leader == r.link.node.NodeID {
					led[bucket.LogID{Topic: t.ID, Partition: int32(i)}] = p.LeaderEpoch
				}
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, j := range r.jobs {
		if epoch, ok := led[id]; !ok || epoch != j.epoch {
			j.cancel()
			delete(r.jobs, id)
		}
	}
	for id, epoch := range led {
		if r.jobs[id] == nil {
			ctx, cancel := context.WithCancel(r.link.tasks.ctx)
			j := &restoreJob{LogID: id, epoch: epoch, cancel: cancel}
			r.jobs[id] = j
			r.link.tasks.spawn(func() { r.work(ctx, j) })
		}
	}
	maps.DeleteFunc(r.sources, func(key string, _ *bucket.Source) bool {
		return !slices.ContainsFunc(im.Restores(), func(restore report.TopicRestore) bool {
			return restore.Backup == key && restore.Phase != report.Restored
		})
	})
}

// progress returns the epochs at which partitions of a topic are complete, and the bytes so far.
func (r *restorer) progress(topic protocol.UUID) (done map[int32]int32, bytes int64) {
	done = map[int32]int32{}
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, j := range r.jobs {
		if id.Topic != topic {
			continue
		}
		bytes += j.bytes.Load()
		if j.done.Load() {
			done[id.Partition] = j.epoch
		}
	}
	return done, bytes
}

// problems returns one for each topic.
func (r *restorer) problems() (all []report.BucketProblem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	seen := map[protocol.UUID]bool{}
	for id, j := range r.jobs {
		if err := j.failed.Load(); err != nil && !seen[id.Topic] {
			seen[id.Topic] = true
			all = append(all, problemOf(r.link.node.NodeID, restoreWork, topicOf(*err), *err))
		}
	}
	return all
}

func (r *restorer) work(ctx context.Context, j *restoreJob) {
	for failures := 0; r.workers.acquire(ctx) == nil; failures++ {
		restore := r.link.node.Image().Restoring(j.Topic)
		err := errOvertaken
		if restore != nil {
			err = r.fill(ctx, j, restore)
		}
		r.workers.release()
		if err == nil {
			j.failed.Store(nil)
			j.done.Store(true)
			return
		}
		// A replica needs a moment to take its role.
		if restore != nil && (failures >= reportedFailures || objstore.IsLasting(err)) {
			j.failed.Store(new(error(partitionError{restore.Topic, j.Partition, adviseOn(err)})))
		}
		sleep.For(ctx, backoff(failures, min(r.link.taskInterval(), idleWait)))
	}
}

// adviseOn adds the way out to the failure of a restore.
func adviseOn(err error) error {
	if key := objstore.DamagedKey(err); key != "" && bucket.DescribesBackup(key) {
		return fmt.Errorf("%w; delete the topic, and restore it from another backup", err)
	}
	if objstore.IsLasting(err) {
		return fmt.Errorf("%w; put the object back, or repeat the restore with --partial", err)
	}
	return err
}

func (r *restorer) open(ctx context.Context, key string) (*bucket.Source, error) {
	if err := r.opening.acquire(ctx); err != nil {
		return nil, err
	}
	defer r.opening.release()
	r.mu.Lock()
	s := r.sources[key]
	r.mu.Unlock()
	if s != nil {
		return s, nil
	}
	s, err := bucket.OpenSource(ctx, r.link.store, bucket.Backup{Key: key}, bucket.Watcher{})
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sources[key] = s
	return s, nil
}

// fill continues at the end of the log.
func (r *restorer) fill(ctx context.Context, j *restoreJob, restore *report.TopicRestore) error {
	p := r.replicas().GetByID(j.Topic, j.Partition)
	if p == nil {
		return errors.New("its leader is not ready")
	}
	source, err := r.open(ctx, restore.Backup)
	if err != nil {
		return err
	}
	l := source.LogOf(bucket.LogID{Topic: restore.SourceID, Partition: j.Partition})
	w, at, err := partition.NewRestorer(p, j.epoch, l.Start)
	if err != nil {
		return err
	}
	producers, err := p.Producers()
	if err != nil {
		return err
	}
	j.bytes.Store(max(j.bytes.Load(), p.Size()))
	end := at.End
	// The followers stay one run behind at most, so they stay in sync.
	committed := func(offset int64) error {
		return p.Leader().Await(ctx, partition.Wait{LeaderEpoch: j.epoch, Offset: offset})
	}
	b := bucket.NewBuilder(max(at.End, l.Start), func(run []byte) (err error) {
		before := end
		if err := r.admit(p, len(run)); err != nil {
			return fmt.Errorf("the disk of node %d is full: give it more room", r.link.node.NodeID)
		}
		end, err = w.Append(run, time.Now())
		if err != nil {
			// The error is no damage of the bucket.
			return fmt.Errorf("cannot write the log: %v", err)
		}
		j.bytes.Add(int64(len(run)))
		j.failed.Store(nil)
		return committed(before)
	})
	for _, s := range producers {
		if s.TxnStartOffset >= 0 {
			b.NoteOpen(s.ProducerID, s.TxnStartOffset)
		}
	}
	err = source.Build(ctx, l, b, r.link.lossRecorder(ctx, restore, w.NoteLoss))
	if err == nil {
		err = b.End(l.End, int64(restore.SkipOffsets), j.epoch)
	}
	if err == nil {
		err = committed(end)
	}
	if err == nil && p.Config().Tiered && l.Start > 0 {
		err = r.tiering.TrimTier(ctx, p, j.epoch, l.Start)
	}
	if err != nil {
		return err
	}
	return w.Finish(time.Now())
}

// lossRecorder returns nil unless the restore is partial. The metadata has each loss before the log
// does, so a new leader hides none.
func (l *link) lossRecorder(
	ctx context.Context, restore *report.TopicRestore, note func(),
) func(report.Loss) error {
	if !restore.Partial {
		return nil
	}
	return func(loss report.Loss) error {
		note()
		loss.Reason = fmt.Sprintf("%.300s", loss.Reason)
		c := cluster.RestoreChange{TopicID: restore.TopicID, Loss: &loss}
		return l.changeRestore(ctx, c, func(im *cluster.Image) bool {
			now := im.Restoring(restore.TopicID)
			return now != nil && slices.ContainsFunc(now.Losses, func(known report.Loss) bool {
				return known.Partition == loss.Partition && known.From <= loss.From &&
					known.To >= loss.To
			})
		})
	}
}

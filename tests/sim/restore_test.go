package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"oncelog/controlmarkers"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

const restoredHost = 20 // the id of the restored node is above it

// A restoration is what a node serves that was restored from a backup.
type restoration struct {
	backup  *bucket.Snapshot
	views   map[topicPartition]view
	ends    map[topicPartition]int64
	offsets map[string]int64 // of the transactors' groups
}

// watchBucket checks at a random moment that every backup is complete, and restores one.
func (w *workloads) watchBucket() {
	defer close(w.bucket.drilled)
	rng := w.namedStream("restore")
	sleep(w.ctx, upTo(rng, faultTime+2*time.Second))
	var backups []bucket.Backup
	for _, e := range w.bucket.ledger.live() {
		if b := e.state.Backup; b != nil &&
			(backups == nil || !backups[len(backups)-1].Time.Equal(b.Time)) {
			backups = append(backups, bucket.Backup{Key: e.state.Key(), Time: b.Time})
		}
	}
	var err error
	frozen := objstore.Dir{FS: w.bucket.disk.Clone(), Root: bucketDir}
	for _, b := range backups {
		_, damage, failed := bucket.Verify(w.ctx, frozen, b, bucket.Watcher{})
		if failed := cmp.Or(failed, errors.Join(damage...)); failed != nil {
			err = fmt.Errorf("%s: %w", b.Key, failed)
		}
	}
	if err == nil && backups != nil {
		err = w.restore(pick(rng, backups[0], pick(rng, backups...)), rng)
	}
	if err != nil && w.ctx.Err() == nil {
		w.failf("the backup: %v", err)
	}
}

// newOutsider returns a cluster of one node, with an id above first, that shares the bucket.
func (w *workloads) newOutsider(first int, b *simBucket) (*sim, error) {
	s := newSim(w.seed, filepath.Join(w.tempDir, fmt.Sprint("outsider", first)), w.trace)
	s.t = w.t
	s.net = w.net
	s.operator = w.operator
	s.ctx = w.ctx
	s.cancel = w.cancel
	s.first = first
	s.size = 1
	s.bucket = b
	s.on = map[string]bool{"moves": w.on["moves"]}
	s.settings = []string{
		"remote.log.storage.url=file:" + bucketDir, "remote.log.storage.system.enable=true",
		"remote.log.manager.task.interval.ms=300", "backup.interval.ms=2000",
		fmt.Sprint("backup.retention.ms=", b.retention.Milliseconds()),
		"log.initial.task.delay.ms=100000", "log.cleaner.enable=false",
		"queued.max.request.bytes=268435456", // the default depends on the host's memory
		fmt.Sprint("offsets.topic.num.partitions=", coordinators),
	}
	return s, os.Mkdir(s.tempDir, 0o700)
}

// A slowWriter lets the backup expire while a restore writes its first catalog.
type slowWriter struct {
	objstore.Dir
	ledger *ledger
	delay  time.Duration
}

func (s slowWriter) Put(ctx context.Context, key string, body *io.SectionReader) error {
	sleep(ctx, s.delay)
	defer s.ledger.noteWritten(key)
	return s.Dir.Put(ctx, key, body)
}

func (w *workloads) restore(b bucket.Backup, rng *rand.Rand) error {
	keepTiered := !oneIn(rng, 3)
	w.trace.notef("restoring %s; tiered records stay: %t", b.Key, keepTiered)
	s, err := w.newOutsider(restoredHost, w.bucket)
	if err != nil {
		return err
	}
	n := &node{sim: s, id: restoredHost + 1}
	n.configure()
	s.restored = &remains{disk: vfs.NewMem(), raftDir: s.newRaftDir()}
	store := slowWriter{w.bucket.store(), w.bucket.ledger, upTo(rng, pick(rng, 0, 4*time.Second))}
	backup, err := b.Read(w.ctx, store)
	if err != nil {
		return err
	}
	_, err = bucket.Restore(w.ctx, bucket.RestoreOptions{
		Config: n.config.Load(), MetadataDir: s.restored.raftDir, FS: s.restored.disk,
		Store: store, Backup: b, KeepTiered: keepTiered,
		TopicConfigs: map[string]string{"retention.ms": "-1"},
	})
	if _, expired := b.Read(w.ctx, store); err != nil && expired != nil {
		w.trace.notef("the restore is too late: %v", err)
		return nil
	}
	if err != nil {
		return err
	}
	s.restored.disk = s.restored.disk.CrashClone(rng)
	defer s.stopNodes()
	s.healthy = s.startNodes()
	if !s.healthy {
		return nil
	}
	r := &restoration{
		backup, map[topicPartition]view{}, map[topicPartition]int64{}, map[string]int64{},
	}
	for _, l := range backup.SortedLogs() {
		if tp := (topicPartition{s.image().TopicByID(l.Topic).Name, l.Partition}); !internal(tp) {
			r.ends[tp] = l.End
			r.views[tp], err = s.view(n.id, tp, l.Start)
			if stable := r.views[tp].stable; err != nil || stable < l.End {
				return fmt.Errorf("%v is stable up to %d of %d: %v", tp, stable, l.End, err)
			}
		}
	}
	for _, name := range []string{"txn-a", "txn-b"} {
		reader := &worker{
			workloads: &workloads{sim: s}, name: name, rng: rng, stack: s.operator,
		}
		cl := reader.newClient(kgo.MaxVersions(kversion.V4_0_0()))
		defer cl.Close()
		s.eventually("the restored group has an offset", func() (err error) {
			r.offsets[name], err = reader.fetchOffset(cl)
			return err
		})
	}
	w.restoration = r
	if oneIn(rng, 3) {
		return nil
	}
	return w.drill(s, rng)
}

// settleBucket checks that backups go on, and then that only the last one and the tiers are left
// once the others have expired.
func (w *workloads) settleBucket(calm time.Time) {
	w.eventually("a backup is written", func() error {
		if at := w.image().Bucket().Written; at.Before(calm) {
			return fmt.Errorf("the last is %v old", time.Since(at))
		}
		return nil
	})
	select {
	case <-w.bucket.drilled:
	case <-w.ctx.Done():
	}
	w.eventually("the late requests arrive", func() error {
		if late := w.bucket.late.Load(); late > 0 {
			return fmt.Errorf("%d have not", late)
		}
		return nil
	})
	if err := w.removeOtherHistories(); err != nil && w.ctx.Err() == nil {
		w.failf("the bucket: %v", err)
	}
	if w.bucket.retention > time.Minute { // a lower setting does not shorten it
		w.eventually("the tiers are complete", w.checkTiers)
		return
	}
	w.eventually("backups end", func() error {
		return w.setConfig(w.firstBroker(), kmsg.ConfigResourceTypeBroker, "",
			"backup.interval.ms", "0")
	})
	w.eventually("the bucket has exactly the tiers and the last backup", w.checkObjects)
}

func (w *workloads) checkObjects() error {
	if files, _ := w.bucket.beneath.ReadDir(bucketDir); len(files) > 0 {
		return errors.New("objects were written to the empty mount point")
	}
	im := w.image()
	store := w.bucket.store()
	want := map[string]bool{}
	for l := range im.RemoteLogs() {
		m, err := bucket.ReadManifest(w.ctx, store, l.Manifest)
		if err != nil {
			return err
		}
		want[l.Manifest] = true
		for _, p := range m.Pieces {
			if !p.InTier(l.Start, l.End) {
				return fmt.Errorf("%s keeps %s", im.TopicByID(l.TopicID).Name, p.Key)
			}
		}
	}
	live := w.bucket.ledger.live()
	last := live[len(live)-1]
	for _, e := range live {
		want[e.state.Key()] = true
		if e.state.Backup == nil || !e.state.Backup.Time.Equal(last.state.Backup.Time) {
			return fmt.Errorf("%s has not expired", e.state.Key())
		}
		maps.Copy(want, e.needs)
		if err := wantManifests(store, e.state, want); err != nil {
			return err
		}
	}
	for key, err := range store.List(w.ctx, "") {
		if !want[key] {
			return cmp.Or(err, fmt.Errorf("%s is left over", key))
		}
	}
	return cmp.Or(w.checkTiers(), checkExist(store, last.needs))
}

// wantManifests adds the manifests of a state with all their pieces, of which some may be trimmed.
func wantManifests(store objstore.Store, state *bucket.State, want map[string]bool) error {
	for _, s := range []*bucket.Snapshot{state.Tiers, state.Backup} {
		for _, l := range s.Logs {
			m, err := bucket.ReadManifest(context.Background(), store, l.Manifest)
			if err != nil {
				return err
			}
			want[l.Manifest] = true
			for _, p := range m.Pieces {
				want[p.Key] = true
			}
		}
	}
	return nil
}

// withTier returns the batches of a tiered replica after those that only the bucket has. It fails
// if the two differ where they overlap.
func (s *sim) withTier(tp topicPartition, local []protocol.Batch) ([]protocol.Batch, error) {
	ctx := context.Background()
	store := s.bucket.store()
	l := s.image().RemoteLog(s.image().Topic(tp.topic).ID, tp.partition)
	m, err := bucket.ReadManifest(ctx, store, l.Manifest)
	var all []protocol.Batch
	for _, p := range m.Pieces {
		if err == nil && p.InTier(l.Start, l.End) {
			data := make([]byte, p.Bytes)
			err = objstore.ReadAt(ctx, store, p.Key, data, 0)
			all = append(all, splitBatches(data)...)
		}
	}
	for _, b := range local {
		same := func(o protocol.Batch) bool { return slices.Equal(b, o) }
		if h := b.Header(); h.LastOffset() >= l.End {
			all = append(all, b)
		} else if h.LastOffset() >= l.Start && !slices.ContainsFunc(all, same) {
			err = cmp.Or(err, fmt.Errorf("the tier lacks %s", describeBatch(b)))
		}
	}
	return all, err
}

// checkBackups checks that no backup has only some of the markers that commit a transaction, and
// that the restored node has served exactly what its backup holds.
func (w *workloads) checkBackups(logs map[topicPartition][]protocol.Batch, visible []bool) error {
	markers := map[*txn]map[topicPartition]int64{}
	for tp, batches := range logs {
		open := map[int64]*txn{}
		for _, b := range batches {
			if h := b.Header(); h.Control() {
				if m, _, _ := controlmarkers.Decode(b); m.Commit && open[h.ProducerID] != nil {
					markers[open[h.ProducerID]][tp] = h.BaseOffset
				}
				delete(open, h.ProducerID)
			} else if entries := recordsOf(b); h.Transactional() && len(entries) > 0 {
				t := w.history.writes[writeOf(entries[0])].txn
				open[h.ProducerID] = t
				if markers[t] == nil {
					markers[t] = map[topicPartition]int64{}
				}
			}
		}
	}
	for _, p := range w.bucket.backups {
		kept, err := w.keptIn(p, markers)
		if r := w.restoration; err == nil && r != nil && r.backup.Time.Equal(p.Time) {
			err = w.checkRestoration(r, kept, visible)
		}
		if err != nil {
			return fmt.Errorf("the backup at %.3f s: %w", p.Time.Sub(w.trace.start).Seconds(), err)
		}
	}
	return nil
}

func recordsOf(b protocol.Batch) []*kgo.Record {
	p, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{},
		&kmsg.FetchResponseTopicPartition{RecordBatches: b}, kgo.DefaultDecompressor(), nil)
	return p.Records
}

// keptIn returns the transactions that have their commit markers in a backup.
func (w *workloads) keptIn(
	p *bucket.Snapshot, markers map[*txn]map[topicPartition]int64,
) (map[*txn]bool, error) {
	ends := map[topicPartition]int64{}
	kept := map[*txn]bool{}
	for _, l := range p.Logs {
		ends[topicPartition{p.Topics[l.Topic].Name, l.Partition}] = l.End
	}
	for t, at := range markers {
		n := 0
		for tp, offset := range at {
			if offset < ends[tp] {
				n++
			}
		}
		kept[t] = n > 0
		if n > 0 && n < len(at) {
			return nil, fmt.Errorf("%v is torn: markers at %v, ends at %v", t, at, ends)
		}
	}
	return kept, nil
}

func (w *workloads) checkRestoration(r *restoration, kept map[*txn]bool, visible []bool) error {
	h := &w.history
	then := slices.Clone(visible)
	for i, write := range h.writes {
		then[i] = then[i] && (kept[write.txn] ||
			write.txn == nil && write.offset < r.ends[write.to])
	}
	for tp, v := range r.views {
		// A retry is appended again once retention has removed its producer with the first copy.
		retried := func(rec *kgo.Record) bool {
			return tp.topic == trimmedTopic && string(rec.Key) != fillerKey &&
				h.writes[writeOf(rec)].txn == nil && h.writes[writeOf(rec)].offset >= r.ends[tp]
		}
		v.served = slices.DeleteFunc(slices.Clone(v.served), retried)
		v.records = slices.DeleteFunc(slices.Clone(v.records), retried)
		if slices.Contains(h.topics, tp.topic) || slices.Contains(w.lossyTopics, tp.topic) {
			if err := w.checkView(tp, v, then); err != nil {
				return fmt.Errorf("%v: %w", tp, err)
			}
		}
	}
	for name, got := range r.offsets {
		want := int64(-1)
		for _, t := range h.txns {
			if t.id == name && t.offsets && kept[t] {
				want = t.number
			}
		}
		if got != want && !w.on["days"] {
			return fmt.Errorf("the offset of %s is %d, want %d", name, got, want)
		}
	}
	return nil
}

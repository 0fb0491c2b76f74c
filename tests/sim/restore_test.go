package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

const restoredHost = 20 // the id of the restored node is above it

// A restoration is what a node serves that was restored from a point.
type restoration struct {
	point   *bucket.Point
	views   map[topicPartition]view
	ends    map[topicPartition]int64
	offsets map[string]int64 // of the transactors' groups
}

// watchBucket checks at a random moment that every point within the retention is complete, and
// restores one.
func (w *workloads) watchBucket() {
	rng := w.namedStream("restore")
	sleep(w.ctx, upTo(rng, faultTime+2*time.Second))
	copied := &simBucket{disk: w.bucket.disk.Clone(), rng: rng}
	at := time.Now()
	ids, err := bucket.ListPoints(w.ctx, copied.store(), "")
	for len(ids) > 1 && at.Sub(ids[1].Time) > w.bucket.retention { // its write may have been late
		ids = ids[1:]
	}
	for _, id := range ids {
		_, damage, failed := bucket.Verify(w.ctx, copied.store(), id, nil)
		err = cmp.Or(err, failed, errors.Join(damage...))
		if err != nil {
			err = fmt.Errorf("point %d: %w", id.Number, err)
			break
		}
	}
	if err == nil && len(ids) > 0 {
		err = w.restore(copied, pick(rng, ids...), oneIn(rng, 2))
	}
	if err != nil && w.ctx.Err() == nil {
		w.failf("the backup: %v", err)
	}
}

func (w *workloads) restore(from *simBucket, id bucket.PointID, keepTiered bool) error {
	w.trace.notef("restoring point %d; tiered records stay: %t", id.Number, keepTiered)
	s := newSim(w.seed, filepath.Join(w.tempDir, "restored"), w.trace)
	s.t = w.t
	s.net = w.net
	s.operator = w.operator
	s.ctx = w.ctx
	s.cancel = w.cancel
	s.first = restoredHost
	s.size = 1
	s.bucket = from
	s.on = map[string]bool{"moves": w.on["moves"]}
	s.settings = []string{
		"remote.log.storage.url=file:" + bucketDir, "remote.log.storage.system.enable=true",
		"log.initial.task.delay.ms=100000", "log.cleaner.enable=false",
		"queued.max.request.bytes=268435456", // the default depends on the host's memory
		fmt.Sprint("offsets.topic.num.partitions=", coordinators),
	}
	n := &node{sim: s, id: restoredHost + 1}
	n.configure()
	s.restored = &remains{disk: vfs.NewMem(), raftDir: s.newRaftDir()}
	point, err := id.Read(w.ctx, from.store())
	err = cmp.Or(err, os.Mkdir(s.tempDir, 0o700))
	if err != nil {
		return err
	}
	_, err = bucket.Restore(w.ctx, bucket.RestoreOptions{
		Config: n.config.Load(), MetadataDir: s.restored.raftDir, FS: s.restored.disk,
		Store: from.store(), Point: id, KeepTiered: keepTiered,
		TopicConfigs: map[string]string{"retention.ms": "-1"},
	})
	if err != nil {
		return err
	}
	s.restored.disk = s.restored.disk.CrashClone(from.rng)
	defer s.stopNodes()
	s.healthy = s.startNodes()
	if !s.healthy {
		return nil
	}
	r := &restoration{
		point, map[topicPartition]view{}, map[topicPartition]int64{}, map[string]int64{},
	}
	for _, l := range point.Logs {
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
			workloads: &workloads{sim: s}, name: name, rng: from.rng, stack: s.operator,
		}
		cl := reader.newClient(kgo.MaxVersions(kversion.V4_0_0()))
		defer cl.Close()
		s.eventually("the restored group has an offset", func() (err error) {
			r.offsets[name], err = reader.fetchOffset(cl)
			return err
		})
	}
	w.restoration = r
	return nil
}

// settleBucket checks that points go on, and then that nothing is left once they have expired.
func (w *workloads) settleBucket(calm time.Time) {
	w.eventually("a point is written", func() error {
		if at := w.image().Bucket().Written; at.Before(calm) {
			return fmt.Errorf("the last is %v old", time.Since(at))
		}
		return nil
	})
	for _, setting := range []string{"backup.interval.ms=0", "backup.retention.ms=1"} {
		key, value, _ := strings.Cut(setting, "=")
		w.eventually("backups end", func() error {
			return w.setConfig(w.firstBroker(), kmsg.ConfigResourceTypeBroker, "", key, value)
		})
	}
	w.eventually("the bucket has exactly the tiers", w.checkObjects)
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
		if l.Manifest != "" {
			want[l.Manifest] = true
		}
		for _, p := range m.Pieces {
			want[p.Key] = true
			if !p.InTier(l.Start, l.End) {
				return fmt.Errorf("%s keeps %s", im.TopicByID(l.TopicID).Name, p.Key)
			}
		}
	}
	home := bucket.HomeOf(im.ClusterID)
	tokens := 0
	for key, err := range store.List(w.ctx, "") {
		if strings.HasPrefix(key, home.Tokens()) {
			tokens++
		} else if !want[key] {
			return cmp.Or(err, fmt.Errorf("%s is left over", key))
		}
		delete(want, key)
	}
	if late := w.bucket.late.Load(); len(want) > 0 || tokens > 3 || late > 0 {
		return fmt.Errorf("%v are missing, with %d tokens and %d late requests",
			slices.Sorted(maps.Keys(want)), tokens, late)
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

// checkPoints checks that no point has only some of the markers that commit a transaction, and
// that the restored node has served exactly what its point holds.
func (w *workloads) checkPoints(logs map[topicPartition][]protocol.Batch, visible []bool) error {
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
	for _, p := range w.bucket.points {
		kept, err := w.keptIn(p, markers)
		if r := w.restoration; err == nil && r != nil && r.point.Time.Equal(p.Time) {
			err = w.checkRestoration(r, kept, visible)
		}
		if err != nil {
			return fmt.Errorf("the point at %.3f s: %w", p.Time.Sub(w.trace.start).Seconds(), err)
		}
	}
	return nil
}

func recordsOf(b protocol.Batch) []*kgo.Record {
	p, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{},
		&kmsg.FetchResponseTopicPartition{RecordBatches: b}, kgo.DefaultDecompressor(), nil)
	return p.Records
}

// keptIn returns the transactions that have their commit markers in a point.
func (w *workloads) keptIn(
	p *bucket.Point, markers map[*txn]map[topicPartition]int64,
) (map[*txn]bool, error) {
	im, err := cluster.DecodeBackup(p.Metadata)
	if err != nil {
		return nil, err
	}
	ends := map[topicPartition]int64{}
	kept := map[*txn]bool{}
	for _, l := range p.Logs {
		ends[topicPartition{im.TopicByID(l.Topic).Name, l.Partition}] = l.End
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

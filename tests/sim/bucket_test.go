package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
)

const bucketDir = "/bucket"

// A simBucket is the bucket of a run.
type simBucket struct {
	disk      *vfs.Mem
	beneath   *vfs.Mem // has the mount point, which must stay empty
	retention time.Duration
	ledger    *ledger
	drilled   chan struct{} // closed once no other cluster uses the bucket
	late      atomic.Int32  // requests that have yet to arrive
	drilling  atomic.Bool
	revival   atomic.Pointer[revival]
	dropped   atomic.Bool // the first tier of trimmedTopic is gone

	mu      sync.Mutex
	rng     *rand.Rand
	faults  []bucketFault
	lost    map[string]bool    // see rot_test.go
	backups []*bucket.Snapshot // all that the cluster has ever written
}

func (b *simBucket) store() objstore.Dir { return objstore.Dir{FS: b.disk, Root: bucketDir} }

// A bucketFault affects the requests of one node, or of all if node is 0.
type bucketFault struct {
	node  int
	kind  string
	share float64 // of the requests
	until time.Time
}

func (s *sim) configureBucket(set func(string, any)) {
	rng := s.namedStream("bucket settings")
	s.bucket = &simBucket{
		disk: vfs.NewMem(), rng: rng, retention: pick(rng, 3*time.Second, 3*time.Second, time.Hour),
		lost: map[string]bool{},
	}
	s.bucket.ledger = newLedger(s.bucket.store(), s.bucket.retention)
	s.bucket.drilled = make(chan struct{})
	if err := vfs.MakeDir(s.bucket.disk, bucketDir); err != nil {
		panic(err)
	}
	s.bucket.beneath = s.bucket.disk.Clone()
	set("remote.log.storage.url", "file:"+bucketDir)
	set("remote.log.storage.system.enable", true)
	set("remote.log.manager.task.interval.ms", 1000)
	set("backup.interval.ms", pick(rng, 1000, 3000))
	set("backup.retention.ms", s.bucket.retention.Milliseconds())
}

// tiered reports whether a topic of the workloads is created with a tier.
func (s *sim) tiered(topic string) bool {
	switch topic {
	case firstTopic, "t1", cycledTopic:
		return s.on["bucket"]
	case revivedTopic: // like both of its sources
		return true
	case trimmedTopic:
		return s.on["bucket"] && oneIn(s.namedStream("tiered"), 2) || s.on["drop-tier"]
	}
	return false
}

func (s *sim) tierConfigs() []string {
	rng := s.namedStream("tier settings")
	return []string{
		fmt.Sprint(deleteOnDisable, "=", s.on["drop-tier"]),
		"remote.storage.enable=true", fmt.Sprint("segment.ms=", pick(rng, 700, 2000)),
		pick(rng, "local.retention.ms=1500", "local.retention.bytes=1", "local.retention.bytes=600",
			"local.retention.ms=-2"),
	}
}

func (m *nemesis) failBucket(n *node, d time.Duration) {
	f := bucketFault{
		node: pick(m.rng, 0, n.id, n.id), share: pick(m.rng, 0.3, 1), until: time.Now().Add(d),
		kind: pick(m.rng, "down", "hang", "hang", "lost", "late", "unmounted"),
	}
	if f.kind == "unmounted" && m.image().Bucket().Last == "" {
		return // a new cluster takes any directory for its bucket
	}
	m.trace.notef("the bucket: %s for %v, node %d, share %v", f.kind, d, f.node, f.share)
	m.bucket.mu.Lock()
	m.bucket.faults = append(m.bucket.faults, f)
	m.bucket.mu.Unlock()
	if f.kind == "hang" && oneIn(m.rng, 2) && m.size > 1 { // its uploads end after its leadership
		sleep(m.ctx, upTo(m.rng, d/2))
		m.disturb(d/2, rule{stall: true}, func(r route) bool {
			return r.touches(n.id) && r.dialer < operatorHost && r.port == brokerPort
		})
	}
}

// slowCut delays the steps of a backup on one node, so that commits outlast their hold.
func (m *nemesis) slowCut(n *node, d time.Duration) {
	m.disturb(d, rule{distance: pick(m.rng, 60*time.Millisecond, 250*time.Millisecond)},
		func(r route) bool { return r.to == n.id && r.key == kmsg.DescribeCluster })
}

// A bucketLink is the bucket as one process reaches it.
type bucketLink struct {
	*simBucket
	process *process
}

var errBucket = errors.New("the bucket does not answer")

// store returns what the process finds at the bucket's path at this moment.
func (l bucketLink) store() objstore.Store {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.faults {
		if f.kind == "unmounted" && l.suffers(f) {
			return objstore.Dir{FS: l.beneath, Root: bucketDir}
		}
	}
	return l.simBucket.store()
}

func (l bucketLink) suffers(f bucketFault) bool {
	// A new cluster takes any directory for its bucket, and the checks of a restore are impatient.
	if s := l.process.node.sim; s.restored != nil && (f.kind == "unmounted" || !l.drilling.Load()) {
		return false
	}
	return !passed(f.until) && (f.node == 0 || f.node == l.process.node.id)
}

// request runs do unless a fault prevents that, and possibly after it has returned an error.
func (l bucketLink) request(ctx context.Context, changes bool, do func() error) error {
	var fault bucketFault
	l.mu.Lock()
	delay := upTo(l.rng, pick(l.rng, 0, 30*time.Millisecond))
	lateness := upTo(l.rng, 8*time.Second)
	for _, f := range l.faults {
		if l.suffers(f) && l.rng.Float64() < f.share {
			fault = f
		}
	}
	l.mu.Unlock()
	if fault.kind == "hang" {
		delay = time.Until(fault.until)
	}
	if l.process.ended.Load() {
		return errBucket
	}
	arrives := time.Now().Add(delay)
	if fault.kind == "late" {
		arrives = arrives.Add(lateness)
	} else if sleep(ctx, delay) && !l.process.ended.Load() {
		if fault.kind == "down" {
			return errBucket
		}
		if err := do(); err != nil || fault.kind != "lost" {
			return err
		}
		return errBucket
	}
	if changes {
		l.late.Add(1)
		l.process.node.sim.net.late.Go(func() {
			defer l.late.Add(-1)
			if sleep(l.process.node.sim.ctx, time.Until(arrives)) {
				_ = do()
			}
		})
	}
	return errBucket
}

func (l bucketLink) Put(ctx context.Context, key string, body *io.SectionReader) error {
	data := make([]byte, body.Size())
	if _, err := io.ReadFull(body, data); err != nil {
		return err
	}
	return l.request(ctx, true, func() error {
		err := objstore.PutBytes(context.Background(), l.store(), key, data)
		l.process.node.sim.noteCopied(key)
		if err == nil {
			l.noteWritten(key)
			l.noteUpload(key)
		}
		return err
	})
}

func (l bucketLink) noteWritten(key string) {
	s := l.process.node.sim
	state := l.ledger.noteWritten(key)
	if state == nil {
		return
	}
	s.trace.notef("node %d has written %s", l.process.node.id, key)
	l.mu.Lock()
	defer l.mu.Unlock()
	if state.Backup != nil && s.restored == nil && !slices.ContainsFunc(l.backups,
		func(b *bucket.Snapshot) bool { return b.Time.Equal(state.Backup.Time) }) {
		l.backups = append(l.backups, state.Backup)
	}
}

// noteCatalog checks the last catalog of an image.
func (s *sim) noteCatalog(im *cluster.Image) {
	if s.bucket == nil {
		return
	}
	if err := s.bucket.ledger.confirm(im.Bucket().Last); err != nil {
		s.failf("the catalog %s is incomplete: %v", im.Bucket().Last, err)
	}
}

func (l bucketLink) Get(
	ctx context.Context, key string, offset, length int64,
) (r io.ReadCloser, size int64, err error) {
	err = l.request(ctx, false, func() (err error) {
		if l.misses(key) {
			return objstore.Missing(key)
		}
		r, size, err = l.store().Get(ctx, key, offset, length)
		return err
	})
	return r, size, err
}

func (l bucketLink) List(ctx context.Context, dir string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if err := l.request(ctx, false, func() error { return nil }); err != nil {
			yield("", err)
		} else {
			l.store().List(ctx, dir)(yield)
		}
	}
}

func (l bucketLink) Dirs(ctx context.Context) ([]string, error) { return l.store().Dirs(ctx) }

func (l bucketLink) MakeDir(dir string) error { return objstore.MakeDir(l.store(), dir) }

func (l bucketLink) Delete(ctx context.Context, key string) error {
	return l.request(ctx, true, func() error {
		n := l.process.node
		n.sim.trace.notef("node %d deletes %s", n.id, key)
		store := l.store()
		if exists, _ := objstore.Exists(context.Background(), store, key); exists {
			if err := cmp.Or(l.ledger.noteDeleted(key), n.sim.checkUnused(key)); err != nil {
				n.sim.failf("node %d deletes %s: %v", n.id, key, err)
			}
		}
		return store.Delete(context.Background(), key)
	})
}

// checkUnused fails if an object is part of a tier in the latest image.
func (s *sim) checkUnused(key string) error {
	u, ok := bucket.HistoryOf(key).ParseKey(key)
	if !ok {
		return nil
	}
	needs := map[string]bool{}
	_ = tierNeeds(s.bucket.store(), s.image().RemoteLog(u.Topic, u.Partition), needs)
	if needs[key] {
		return errors.New("the metadata needs it")
	}
	return nil
}

// checkRetention fails if a log line reports that a tiered replica now starts at an offset without
// a producer snapshot, which the comparison of the replicas would notice only after a crash.
func (p *process) checkRetention(line string) {
	s := p.node.sim
	tp := topicPartition{}
	var segments, start int64
	_, err := fmt.Sscanf(line,
		`level=INFO msg="retention removed segments" topic=%s partition=%d segments=%d start=%d`,
		&tp.topic, &tp.partition, &segments, &start)
	if err != nil || tp.topic != firstTopic || !s.tiered(tp.topic) {
		return
	}
	p.checkNotLost(tp, start)
	for _, dir := range s.logDirs() {
		if _, err := p.disk.Stat(fmt.Sprintf("%s/%v/%020d.snapshot", dir, tp, start)); err == nil {
			return
		}
	}
	s.failf("node %d: %v starts at %d without a producer snapshot", p.node.id, tp, start)
}

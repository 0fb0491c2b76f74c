package partition

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/vfs"
	"oncelog/log"
)

// syncGate blocks and counts the fsyncs of segments.
type syncGate struct {
	started chan string // receives the file name of each fsync; unbuffered
	resume  chan error  // supplies the result of a blocked fsync
	open    atomic.Bool // if set, fsyncs do not block
	count   atomic.Int32
}

func newSyncGate() *syncGate {
	return &syncGate{started: make(chan string), resume: make(chan error)}
}

func (g *syncGate) inject(op vfs.Op) error {
	if op.Kind != vfs.OpSync || !strings.HasSuffix(op.Name, ".log") {
		return nil
	}
	g.count.Add(1)
	if g.open.Load() {
		return nil
	}
	g.started <- op.Name
	return <-g.resume
}

// With flush.messages=1, all appends during one fsync share the next and are uncommitted until
// then. Other topics do not wait.
func TestAppendsShareSyncs(t *testing.T) {
	g := newSyncGate()
	n := open(t, vfs.Inject(vfs.NewMem(), g.inject), topicConfig(t))
	p := n.leadAs("each", topicConfig(t, "flush.messages", "1"))
	others := []*Partition{
		n.leadAs("never", topicConfig(t)),
		n.leadAs("later", topicConfig(t, "flush.messages", "10")),
	}
	if a := mustAppend(t, p, spec{}); a.Flush != 1 {
		t.Errorf("%+v", a)
	}
	<-g.started
	for range 50 {
		mustAppend(t, p, spec{n: 2})
	}
	for _, q := range others {
		if a := mustProduce(t, q, spec{}); a.Flush != 0 {
			t.Errorf("%+v", a)
		}
	}
	if o := p.Offsets(); o.HW != 0 || o.LSO != 0 || o.End != 101 {
		t.Errorf("%+v", o)
	}
	batches, _, err := read(t, p, ReadRequest{CurrentLeaderEpoch: -1})
	if err != nil || len(batches) != 0 {
		t.Errorf("read %d unsynced batches, %v", len(batches), err)
	}
	g.resume <- nil
	<-g.started
	if err := p.AwaitHW(t.Context(), 1); err != nil || p.Offsets().HW != 1 {
		t.Errorf("%+v, %v", p.Offsets(), err)
	}
	g.resume <- nil
	for _, await := range []func(context.Context, int64) error{p.AwaitHW, p.AwaitDurable} {
		if err := await(t.Context(), 101); err != nil {
			t.Error(err)
		}
	}
	if o := p.Offsets(); o.HW != 101 || o.LSO != 101 || g.count.Load() != 2 {
		t.Errorf("%+v, %d fsyncs", o, g.count.Load())
	}
	g.open.Store(true)
}

// A slow fsync does not delay those of other partitions.
func TestPartitionsSyncConcurrently(t *testing.T) {
	g := newSyncGate()
	cfg := topicConfig(t, "flush.messages", "1")
	n := open(t, vfs.Inject(vfs.NewMem(), g.inject), cfg)
	const many = 16
	var all []*Partition
	for i := range many {
		p := n.leadAs(fmt.Sprint(i, "-topic"), cfg)
		mustAppend(t, p, spec{})
		all = append(all, p)
	}
	names := map[string]bool{}
	for range many {
		names[<-g.started] = true
	}
	if len(names) != many {
		t.Errorf("%d partitions", len(names))
	}
	for range many {
		g.resume <- nil
	}
	for _, p := range all {
		if err := p.AwaitHW(t.Context(), 1); err != nil {
			t.Error(err)
		}
	}
	g.open.Store(true)
}

func TestOnlyAppendThatReachesFlushMessagesSyncs(t *testing.T) {
	var g syncGate
	g.open.Store(true)
	n := open(t, vfs.Inject(vfs.NewMem(), g.inject), topicConfig(t))
	p := n.leadAs("p", topicConfig(t, "flush.messages", "3"))
	for i, step := range []struct{ n, flush int }{
		{1, 0}, {1, 0}, {1, 3}, {2, 0}, {2, 7}, {5, 12}, {1, 0},
	} {
		a := mustProduce(t, p, spec{n: step.n})
		if a.Flush != int64(step.flush) {
			t.Errorf("%d: %+v", i, a)
		}
		if err := p.AwaitDurable(t.Context(), a.Flush); err != nil {
			t.Error(err)
		}
	}
	if p.log.Durable() != 12 || g.count.Load() != 3 {
		t.Errorf("durable %d, %d fsyncs", p.log.Durable(), g.count.Load())
	}
}

// A failed fsync fails all waiters, takes the partition offline and is not retried.
func TestFailedSharedSync(t *testing.T) {
	g := newSyncGate()
	n := open(t, vfs.Inject(vfs.NewMem(), g.inject), topicConfig(t))
	cfg := topicConfig(t, "flush.messages", "1")
	p := n.leadAs("p", cfg)
	q := n.leadAs("qq", cfg)
	mustAppend(t, p, spec{})
	<-g.started
	mustAppend(t, p, spec{})
	failed := make(chan error)
	go func() { failed <- p.AwaitHW(context.Background(), 2) }()
	go func() { failed <- p.AwaitDurable(context.Background(), 1) }()
	g.resume <- syscall.EIO
	for range 2 {
		wantCode(t, <-failed, kerr.KafkaStorageError)
	}
	g.open.Store(true)
	wantCode(t, p.Sync(), kerr.KafkaStorageError)
	wantCode(t, p.AwaitHW(t.Context(), 1), kerr.KafkaStorageError)
	if g.count.Load() != 1 {
		t.Errorf("%d fsyncs", g.count.Load())
	}
	mustProduce(t, q, spec{})
	if got := strings.Count(n.logs.String(), "level=ERROR"); got != 1 {
		t.Errorf("%d lines: %s", got, n.logs)
	}
}

// A duplicate is acknowledged only once the original is durable.
func TestDuplicateWaitsForSync(t *testing.T) {
	g := newSyncGate()
	n := open(t, vfs.Inject(vfs.NewMem(), g.inject), topicConfig(t))
	p := n.leadAs("p", topicConfig(t, "flush.messages", "1"))
	mustAppend(t, p, spec{pid: 3})
	<-g.started
	if a := mustAppend(t, p, spec{pid: 3}); !a.Duplicate || a.Flush != 1 {
		t.Errorf("%+v", a)
	}
	g.resume <- nil
	if err := p.AwaitDurable(t.Context(), 1); err != nil {
		t.Error(err)
	}
}

// A change of flush.messages applies immediately and never lowers the high watermark.
func TestFlushMessagesChangesAtRunTime(t *testing.T) {
	g := newSyncGate()
	each := topicConfig(t, "flush.messages", "1")
	never := topicConfig(t)
	n := open(t, vfs.Inject(vfs.NewMem(), g.inject), each)
	p := n.lead()
	mustAppend(t, p, spec{})
	<-g.started
	n.SetConfig("t", never)
	if hw := p.Offsets().HW; hw != 1 {
		t.Error(hw)
	}
	g.resume <- nil
	if err := p.AwaitDurable(t.Context(), 1); err != nil {
		t.Error(err)
	}
	mustProduce(t, p, spec{n: 4})
	n.SetConfig("t", each)
	if o := p.Offsets(); o.HW != 5 {
		t.Errorf("%+v", o)
	}
	<-g.started // the backlog is synced without another append
	g.resume <- nil
	if err := p.AwaitDurable(t.Context(), 5); err != nil {
		t.Error(err)
	}
}

// With flush.messages=1, recovered records are synced before they are committed.
func TestRecoveredRecordsAreMadeDurable(t *testing.T) {
	disk := vfs.NewMem()
	n := open(t, disk, topicConfig(t))
	for range 3 {
		mustProduce(t, n.lead(), spec{})
	}
	g := newSyncGate()
	n = open(t, vfs.Inject(disk.CrashClone(nil), g.inject), topicConfig(t, "flush.messages", "1"))
	p := n.lead()
	<-g.started
	if o := p.Offsets(); o.HW != 0 || o.End != 3 {
		t.Errorf("%+v", o)
	}
	g.resume <- nil
	if err := p.AwaitHW(t.Context(), 3); err != nil {
		t.Error(err)
	}
}

// An index that cannot be written holds back the recovery point, but not acknowledgements.
func TestFullDiskKeepsTheRecoveryPoint(t *testing.T) {
	var disk faultSwitch
	n := open(t, vfs.Inject(vfs.NewMem(), disk.inject), topicConfig(t, "flush.messages", "1"))
	p := n.lead()
	mustProduce(t, p, spec{pid: 3, txn: true})
	disk.set(func(op vfs.Op) error {
		if strings.HasSuffix(op.Name, log.ExtTxnIndex) {
			return syscall.ENOSPC
		}
		return nil
	})
	last := endTxn(t, p, 3, 0, false)
	must(t, p.AwaitHW(t.Context(), last+1))
	point := p.log.RecoveryPoint()
	mustProduce(t, p, spec{})
	if p.log.RecoveryPoint() != point || p.log.Durable() != last+2 {
		t.Errorf("recovery point %d after %d, durable %d",
			p.log.RecoveryPoint(), point, p.log.Durable())
	}
	disk.set(nil)
	mustProduce(t, p, spec{})
	if p.log.RecoveryPoint() != last+2 {
		t.Errorf("recovery point %d, want %d", p.log.RecoveryPoint(), last+2)
	}
}

// With flush.messages=1, every acknowledged record of concurrent producers survives a power
// failure.
func TestAcknowledgedSurvives(t *testing.T) {
	rounds := searchSize(3, 3, 12)
	for seed := range uint64(rounds) {
		rng := rand.New(rand.NewPCG(seed, 2))
		disk := vfs.NewMem()
		cfg := smallSegments(t, "flush.messages", "1")
		const (
			partitions = 3
			writers    = 6
		)
		var mu sync.Mutex // makes the crash and the copy of acked atomic
		acked := map[string]int64{}
		var crashed *vfs.Mem
		var acked0 map[string]int64
		countdown := 20 + rng.IntN(400)
		fsys := vfs.Inject(disk, func(op vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			countdown--
			if countdown == 0 {
				acked0 = map[string]int64{}
				for k, v := range acked {
					acked0[k] = v
				}
				crashed = disk.CrashClone(rng)
			}
			return nil
		})
		n := open(t, fsys, cfg)
		var all []*Partition
		for i := range partitions {
			all = append(all, n.leadAs(fmt.Sprint(i, "-topic"), cfg))
		}
		var running sync.WaitGroup
		for w := range writers {
			running.Go(func() {
				for i := range int32(30) {
					p := all[w%partitions]
					a, err := produce(t, p, spec{pid: int64(w + 1), seq: i})
					if err == nil {
						err = p.AwaitHW(context.Background(), a.LastOffset+1)
					}
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					acked[p.key.Topic] = max(acked[p.key.Topic], a.LastOffset+1)
					mu.Unlock()
				}
			})
		}
		running.Wait()
		mu.Lock()
		if crashed == nil {
			acked0 = acked
			crashed = disk.CrashClone(rng)
		}
		mu.Unlock()
		again := open(t, crashed, cfg)
		for topic, want := range acked0 {
			p := again.Get(topic, 0)
			if p == nil || p.Err() != nil || p.Offsets().End < want {
				t.Fatalf("seed %d: %s lost records below %d\n%s", seed, topic, want, again.logs)
			}
		}
	}
}

// Housekeeping syncs an idle partition in the background.
func TestIdlePartitionBecomesDurable(t *testing.T) {
	n := open(t, vfs.NewMem(), topicConfig(t))
	p := n.lead()
	mustProduce(t, p, spec{})
	p.quiesce() // not idle yet
	if p.log.Durable() != 0 {
		t.Error("synced while in use")
	}
	p.quiesce()
	if err := p.AwaitDurable(t.Context(), 1); err != nil {
		t.Error(err)
	}
}

func TestOpenFilesAreWithinTheLimit(t *testing.T) {
	for _, limit := range []int{256, 1024, 20_000, 1 << 30} {
		for dirs := 1; dirs <= 8; dirs++ {
			cached, unsynced := openFileLimits(limit, dirs)
			if cached < 8 || cached > maxOpenFiles || unsynced < cached ||
				dirs*(cached+unsynced) > limit/2 {
				t.Errorf("%d + %d files in each of %d directories, the process may have %d",
					cached, unsynced, dirs, limit)
			}
		}
	}
}

package server

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

const (
	budgetDisk  = 32 << 20
	budgetBatch = 128 << 10
)

func (c *client) disk(preview string) report.Disk {
	c.t.Helper()
	var usage report.DiskUsage
	resp := do(c, report.Query{Kind: report.KindDisk, Name: preview}.Request())
	if err := report.Read(resp, &usage); err != nil {
		c.t.Fatal(err, orNull(resp.ErrorMessage))
	}
	return usage.Disks[0]
}

// tryProduce sends a batch to partition 0, and waits for the work that it causes.
func (c *client) tryProduce(topic string) (code int16, message string, throttleMillis int32) {
	c.t.Helper()
	resp := do(c, produceRequest(11, topic, 0, -1, batch(c.t, 1, budgetBatch)))
	synctest.Wait()
	p := resp.Topics[0].Partitions[0]
	return p.ErrorCode, orNull(p.ErrorMessage), resp.ThrottleMillis
}

// fill appends about that many bytes, a batch a second.
func (c *client) fill(topic string, bytes int) {
	c.t.Helper()
	for range bytes / budgetBatch {
		if code, message, _ := c.tryProduce(topic); code != 0 {
			c.t.Fatalf("produce to %s: error %d: %s", topic, code, message)
		}
		time.Sleep(time.Second)
	}
}

// budgetMetric returns a counter or a gauge, or -1 if it is not exported.
func budgetMetric(s *Server, name string) float64 {
	families, _ := s.opts.Registry.(*prometheus.Registry).Gather()
	for _, f := range families {
		if f.GetName() == "oncelog_disk_budget_"+name {
			return f.Metric[0].GetCounter().GetValue() + f.Metric[0].GetGauge().GetValue()
		}
	}
	return -1
}

func startOnSmallDisk(t *testing.T, inject vfs.Injector, settings ...string) (*testNode, *client) {
	c := newCluster(t, 1, append(settings, "connections.max.idle.ms=86400000")...)
	n := c.nodes[1]
	n.fs.SetCapacity(budgetDisk)
	n.inject = inject
	c.start(1)
	return n, c.client(1)
}

func otherFile(t *testing.T, disk *vfs.Mem, bytes int64) {
	f, err := disk.OpenFile("/other", os.O_RDWR|os.O_CREATE, 0o644)
	if err == nil {
		err = f.Truncate(bytes)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestBudgetDoesNothingUnlessSetAndBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var measured atomic.Int64
		n, c := startOnSmallDisk(t, func(op vfs.Op) error {
			if op.Kind == vfs.OpUsage {
				measured.Add(1)
			}
			return nil
		})
		c.createTopic("t", 1)
		measured.Store(0)
		c.fill("t", 24<<20)
		log := n.replicas.Get("t", 0)
		if measured.Load() != 0 || budgetMetric(n.Server, "stage") != -1 {
			t.Fatal("the budget runs without being set")
		}
		time.Sleep(time.Minute)
		shown := c.disk("50%").Next
		if len(shown) != 1 || shown[0].When() != "now" || !shown[0].Active || log.Size() < 24<<20 {
			t.Fatalf("preview: %+v", shown)
		}
		if got := c.alter(kmsg.ConfigResourceTypeBroker, "", "log.disk.budget=50"); got[0] == '0' {
			t.Fatal("a number without a unit was accepted")
		}
		c.alter(kmsg.ConfigResourceTypeBroker, "", "log.disk.budget=50%")
		time.Sleep(time.Minute)
		if start := log.Offsets().Start; start != shown[0].LastOffset+1 ||
			budgetMetric(n.Server, "deleted_bytes_total") != float64(shown[0].Bytes) {
			t.Fatalf("the log starts at %d after %+v", start, shown)
		}
		measured.Store(0)
		time.Sleep(time.Hour)
		if measured.Load() != 0 {
			t.Error("an idle node measures its disk")
		}
		c.alter(kmsg.ConfigResourceTypeBroker, "", "!log.disk.budget")
		c.fill("t", 24<<20)
		if measured.Load() != 0 || log.Size() < 24<<20 {
			t.Error("the budget runs after it was removed")
		}
	})
}

func TestBudgetSlowsThenRefusesAndRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := startOnSmallDisk(t, nil, "log.disk.budget=80%", "transaction.max.timeout.ms=900000")
		id := c.createTopic("t", 1, "disk.budget.exempt=true")
		c.findCoordinator()
		p := producer{tid: "tid", topic: id}
		p.id, p.epoch = c.initProducer(p.tid)
		spec := protocol.BatchSpec{ProducerID: p.id, ProducerEpoch: p.epoch, Transactional: true}
		do(c, txnProduce(12, p.tid, "t", 0, batchOf(t, spec, 1, 1)))
		began := time.Now()
		throttled := int32(0)
		code, message, millis := c.tryProduce("t")
		for ; code == 0; code, message, millis = c.tryProduce("t") {
			throttled += millis
		}
		if code != kerr.KafkaStorageError.Code ||
			!strings.Contains(message, "raise log.disk.budget") {
			t.Fatalf("error %d: %s", code, message)
		}
		if throttled == 0 || time.Since(began).Milliseconds() < int64(throttled) {
			t.Errorf("throttled for %d ms in %v", throttled, time.Since(began))
		}
		if d := c.disk(""); d.Stage != "refusing" || d.UsedBytes > d.LimitBytes+budgetBatch+100 ||
			budgetMetric(n.Server, "stage") != 3 ||
			budgetMetric(n.Server, "refused_batches_total") != 1 {
			t.Errorf("%+v", d)
		}
		p.end(c, true)
		commit := do(c, offsetCommit(8, "g", "", -1, 1, "t", 0)).Topics[0].Partitions[0]
		log := n.replicas.Get("t", 0)
		if o := log.Offsets(); commit.ErrorCode != 0 || o.LSO != o.End || o.Start != 0 {
			t.Errorf("commit: error %d; offsets %+v", commit.ErrorCode, o)
		}
		c.alter(kmsg.ConfigResourceTypeTopic, "t", "!disk.budget.exempt")
		time.Sleep(2 * time.Minute)
		c.fill("t", 1<<20)
	})
}

func TestBudgetOnADiskThatOthersFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := startOnSmallDisk(t, nil, "log.disk.budget=80%")
		c.createTopic("t", 1)
		c.fill("t", 20<<20)
		log := n.replicas.Get("t", 0)
		otherFile(t, n.fs, 11<<20)
		time.Sleep(10 * time.Second)
		code, message, _ := c.tryProduce("t")
		if code == 0 || !strings.Contains(message, "Other files") || log.Offsets().Start != 0 {
			t.Fatalf("error %d: %s; %+v", code, message, log.Offsets())
		}
		time.Sleep(3 * time.Minute)
		c.fill("t", 4<<20)
		for range 30 { // a runaway program takes whatever is freed
			_, free, _ := n.fs.Usage("/")
			info, _ := n.fs.Stat("/other")
			otherFile(t, n.fs, info.Size()+free)
			time.Sleep(time.Minute)
			c.tryProduce("t")
		}
		if size := log.Size(); size < budgetDisk*33/100 || size > budgetDisk*37/100 {
			t.Errorf("%d bytes are left, want 45%% of the budget", size)
		}
		otherFile(t, n.fs, 0)
		time.Sleep(2 * time.Second)
		c.tryProduce("t") // its refusal starts a pass
		c.fill("t", 1<<20)
	})
}

func TestBudgetCompactsEarlyButNotWithinTheLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := startOnSmallDisk(t, nil, "log.disk.budget=80%")
		c.createTopic("kept", 1, "retention.ms=-1")
		c.createTopic("lagged", 1, "cleanup.policy=compact", "min.compaction.lag.ms=86400000")
		c.createTopic("table", 1, "cleanup.policy=compact", "min.cleanable.dirty.ratio=0.99")
		c.fill("lagged", 2<<20)
		c.fill("table", 4<<20) // one key; the first compaction leaves a clean part
		table := n.replicas.Get("table", 0)
		c.fill("kept", 10<<20)
		before := table.Size()
		c.fill("kept", 8<<20)
		if lagged := n.replicas.Get("lagged", 0).Size(); before < 2<<20 ||
			table.Size() > 2*budgetBatch || lagged < 2<<20 {
			t.Errorf("table: %d bytes, then %d; lagged: %d", before, table.Size(), lagged)
		}
	})
}

// A plan may be stale by the time that it is carried out.
func TestBudgetDeletionIsCheckedUnderTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := startOnSmallDisk(t, nil)
		c.createTopic("t", 1)
		c.findCoordinator()
		p := producer{tid: "tid"}
		p.id, p.epoch = c.initProducer(p.tid)
		spec := protocol.BatchSpec{ProducerID: p.id, ProducerEpoch: p.epoch, Transactional: true}
		do(c, txnProduce(12, p.tid, "t", 0, batchOf(t, spec, 1, 1)))
		space := n.replicas.Get("t", 0).Space()
		expect := func(what string, base, next int64, allow, want bool) {
			t.Helper()
			allows := func(*config.Topic) bool { return allow }
			got, err := space.Delete(base, next, allows, time.Now())
			if got != want || err != nil {
				t.Fatalf("%s: deleted %v, %v", what, got, err)
			}
		}
		space.Roll(0, time.Now())
		expect("in an open transaction", 0, 1, true, false)
		p.end(c, true)
		space.Roll(1, time.Now())
		c.tryProduce("t")
		expect("not the first", 1, 2, true, false)
		expect("other offsets", 0, 2, true, false)
		expect("kept", 0, 1, false, false)
		expect("the first", 0, 1, true, true)
		expect("the second", 1, 2, true, true)
		expect("active", 2, 3, true, false)
	})
}

// The dynamic settings are known only some time after the logs have been opened.
func TestBudgetIgnoresOverriddenSettingsAtTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "log.disk.budget=10%", "log.disk.budget.min.age.ms=0")
		c.nodes[1].fs.SetCapacity(budgetDisk)
		c.start(1)
		client := c.client(1)
		client.alter(kmsg.ConfigResourceTypeBroker, "", "log.disk.budget=80%")
		client.createTopic("t", 1)
		client.fill("t", 6<<20)
		c.kill(1)
		c.start(1)
		time.Sleep(time.Minute)
		if o := c.nodes[1].replicas.Get("t", 0).Offsets(); o.Start != 0 || o.End != 48 {
			t.Errorf("%+v", o)
		}
	})
}

// twoDisks reports /b as a file system of its own, with three times the size of the other.
type twoDisks struct{ vfs.FS }

type onSecondDisk struct{ fs.FileInfo }

func (onSecondDisk) Sys() any { return &syscall.Stat_t{Dev: 2} }

func (d twoDisks) Stat(name string) (fs.FileInfo, error) {
	info, err := d.FS.Stat(name)
	if name == "/b" && err == nil {
		info = onSecondDisk{info}
	}
	return info, err
}

func (twoDisks) Usage(name string) (total, usable int64, err error) {
	if name == "/b" {
		return 3 << 30, 3 << 30, nil
	}
	return 1 << 30, 1 << 30, nil
}

func TestBudgetIsDividedAmongDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := memoryStorage(t, "log.dirs=/a,/b,/c", "log.disk.budget=16MiB",
			"log.disk.budget.min.age.ms=0")
		o.FS = twoDisks{o.FS}
		o.Listen = listenInMemory
		s := startServerWith(t, o)
		create := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 10000}
		create.Topics = []kmsg.CreateTopicsRequestTopic{
			{Topic: "t", NumPartitions: 3, ReplicationFactor: 1},
		}
		s.Request(t.Context(), create)
		for i := range int32(3 * 48) { // 6 MiB for each directory
			s.Request(t.Context(), produceRequest(11, "t", i%3, 1, batch(t, 1, budgetBatch)))
			synctest.Wait()
		}
		usage, _ := s.budget.Report("")
		var got []string
		for _, d := range usage.Disks {
			got = append(got, fmt.Sprint(d.Dirs, " ", d.UsedBytes>>20, " of ", d.LimitBytes>>20))
		}
		equal(t, "MiB", strings.Join(got, ", "), "[/a /c] 3 of 4, [/b] 6 of 12")
	})
}

// The disks have 4 and 12 MiB of the budget, and delete at 90% of that.
func TestLimitIsThatOfTheFullestDiskThatGetsReplicas(t *testing.T) {
	for cordoned, want := range map[string]int64{"": 3, "/a": 3, "/a,/c": 10} {
		synctest.Test(t, func(t *testing.T) {
			o := memoryStorage(t, "log.dirs=/a,/b,/c", "log.disk.budget=16MiB",
				"cordoned.log.dirs="+cordoned)
			o.FS = twoDisks{o.FS}
			o.Listen = listenInMemory
			s := startServerWith(t, o)
			if e, err := s.budget.Extent(85); err != nil || e.Limit>>20 != want {
				t.Errorf("with %q cordoned: %+v, %v", cordoned, e, err)
			}
			if usage, _ := s.budget.Report(""); usage.Disks[0].Cordoned != (want == 10) {
				t.Errorf("with %q cordoned: %+v", cordoned, usage)
			}
		})
	}
}

// Node 3 has a smaller disk than the leader.
func startUnevenCluster(t *testing.T, topicConfigs ...string) (*testCluster, *partition.Partition) {
	c := newCluster(t, 3, "log.disk.budget=50%", "auto.leader.rebalance.enable=false",
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	c.nodes[3].fs.SetCapacity(budgetDisk / 2)
	c.start(1, 2, 3)
	c.createTopic("t", [][]int32{{1, 3, 2}}, topicConfigs...)
	return c, c.nodes[3].replicas.Get("t", 0)
}

func TestFollowerDeletesFromItsCopyAndMayLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, follower := startUnevenCluster(t)
		c.client(1).fill("t", 20<<20)
		got := follower.Offsets()
		leader := c.nodes[1].replicas.Get("t", 0).Offsets()
		if len(c.partition("t", 0).ISR) != 3 || got.End != leader.End || leader.Start != 0 ||
			follower.Size() > budgetDisk/4 {
			t.Fatalf("follower %+v with %d bytes, leader %+v", got, follower.Size(), leader)
		}
		c.stop(1)
		c.await("node 3 to lead", func() bool { return c.partition("t", 0).Leader == 3 })
		c.start(1)
		time.Sleep(time.Minute)
		c.client(3).fill("t", 2<<20)
		c.await("equal logs", func() bool {
			return c.nodes[1].replicas.Get("t", 0).Offsets() == follower.Offsets() &&
				c.nodes[2].replicas.Get("t", 0).Offsets() == follower.Offsets()
		})
		if o := follower.Offsets(); o.Start < got.Start || o.End != leader.End+16 {
			t.Errorf("%+v after %+v", o, got)
		}
	})
}

func TestFollowerPausesBeforeItsDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, follower := startUnevenCluster(t, "disk.budget.exempt=true")
		leader := c.client(1)
		small := c.nodes[3]
		leader.findCoordinator()
		leader.fill("t", 14<<20)
		if len(c.partition("t", 0).ISR) != 3 {
			t.Fatal("the follower stopped at its budget")
		}
		for range 32 {
			leader.tryProduce("t") // times out until the follower has left the ISR
		}
		_, free, _ := small.fs.Usage("/")
		if slices.Contains(c.partition("t", 0).ISR, 3) || free < budgetBatch ||
			follower.Offsets().Start != 0 ||
			budgetMetric(small.Server, "paused_fetches_total") < 1 {
			t.Fatalf("%d bytes free, ISR %v", free, c.partition("t", 0).ISR)
		}
		offsets := c.partition(offsetsTopic, 0)
		do(c.client(offsets.Leader), offsetCommit(8, "g", "", -1, 1, "t", 0))
		if small.replicas.Get(offsetsTopic, 0).Offsets().End != 1 {
			t.Error("the follower does not copy an internal topic")
		}
		leader.alter(kmsg.ConfigResourceTypeTopic, "t", "!disk.budget.exempt")
		time.Sleep(2 * time.Minute)
		c.await("its return", func() bool { return len(c.partition("t", 0).ISR) == 3 })
	})
}

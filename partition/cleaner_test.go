package partition

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/config"
	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// cleanerNode opens a node for use in a synctest bubble.
func cleanerNode(t *testing.T, settings []string, topic ...string) *node {
	t.Helper()
	n := &node{
		t: t, fsys: vfs.NewMem(), logs: &testenv.LogBuffer{}, now: time.Now(),
		topic: compactedTopic(t, 600, topic...),
	}
	var err error
	n.LogDir, err = OpenLogDir(Options{
		FS: n.fsys, Dir: "/data", NodeID: 1, Config: brokerConfig(t, settings...),
		Registerer:  prometheus.NewRegistry(),
		TopicConfig: func(string) *config.Topic { return n.topic },
		Logger:      n.logs.Logger(slog.LevelDebug),
	},
		time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// put appends one record of about 100 bytes with a timestamp of now.
func put(t *testing.T, p *Partition, key, value string) Appended {
	t.Helper()
	a, err := p.Append(AppendRequest{
		Batch: spec{
			keys: []string{key}, times: []int64{time.Now().UnixMilli()},
			value: value + strings.Repeat(".", 30),
		}.build(t),
		Acks: -1, ExpectEpoch: -1, Now: time.Now(),
	})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func (n *node) cleanings() int { return strings.Count(n.logs.String(), "msg=cleaned ") }

// wait advances the bubble's clock and waits until all goroutines are idle.
func wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// The cleaner runs after a roll, at most once per log.cleaner.backoff.ms, and never while idle.
func TestCleanerWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := cleanerNode(t, nil)
		defer n.Abandon()
		p := n.lead()
		wait(20 * time.Second)
		evaluatedAt := func() time.Time {
			f := &n.env.cleaner.stats
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.evaluatedAt
		}
		if !evaluatedAt().IsZero() {
			t.Error("the cleaner ran with an empty queue")
		}
		for i := range 20 {
			put(t, p, "key", fmt.Sprint(i))
		}
		synctest.Wait()
		if n.cleanings() == 0 {
			t.Fatalf("not cleaned immediately: %s", n.logs)
		}
		before := n.cleanings()
		for i := range 20 {
			put(t, p, "key", fmt.Sprint(i))
		}
		wait(14 * time.Second)
		if n.cleanings() != before {
			t.Error("cleaned during the backoff")
		}
		wait(2 * time.Second)
		if n.cleanings() == before {
			t.Error("not cleaned after the backoff")
		}
		last := evaluatedAt()
		wait(testenv.Size(time.Hour, 100*time.Hour))
		if evaluatedAt() != last {
			t.Error("the cleaner ran while idle")
		}
		wantFile(t, n.fsys, "/data/cleaner-offset-checkpoint",
			fmt.Sprintf("0\n1\nt 0 %d\n", p.log.Segments()[len(p.log.Segments())-1].Base))
		list, position := consume(t, p, ReadCommitted)
		if position != 40 || list[len(list)-1].offset != 39 {
			t.Errorf("%v, %d", list, position)
		}
		must(t, n.Delete("t", 0))
		wait(2 * time.Second)
		wantFile(t, n.fsys, "/data/cleaner-offset-checkpoint", "0\n0\n")
	})
}

// An open transaction, min.compaction.lag.ms and the dirty ratio delay compaction no longer than
// necessary.
func TestCleanerWaits(t *testing.T) {
	t.Run("transaction", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n := cleanerNode(t, nil)
			defer n.Abandon()
			p := n.lead()
			g, _, err := p.Verify(9, 0, 0, false, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			_, err = p.Append(AppendRequest{
				Batch: spec{pid: 9, txn: true, keys: []string{"open"},
					times: []int64{time.Now().UnixMilli()}}.build(t), Guard: g, ExpectEpoch: -1,
				Now: time.Now(),
			})
			if err != nil {
				t.Fatal(err)
			}
			for i := range 20 {
				put(t, p, "key", fmt.Sprint(i))
			}
			wait(time.Hour)
			if n.cleanings() > 0 {
				t.Error("cleaned above the last stable offset")
			}
			endTxn(t, p, 9, 0, true)
			wait(16 * time.Second)
			if n.cleanings() != 1 {
				t.Errorf("%d cleanings", n.cleanings())
			}
		})
	})
	t.Run("min lag", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n := cleanerNode(t, nil, "min.compaction.lag.ms", "3600000")
			defer n.Abandon()
			p := n.lead()
			for i := range 20 {
				put(t, p, "key", fmt.Sprint(i))
			}
			wait(59 * time.Minute)
			if n.cleanings() > 0 {
				t.Error("cleaned too early")
			}
			wait(2 * time.Minute)
			if n.cleanings() != 1 {
				t.Errorf("%d cleanings", n.cleanings())
			}
		})
	})
	t.Run("ratio and max lag", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n := cleanerNode(t, nil, "min.cleanable.dirty.ratio", "1",
				"max.compaction.lag.ms", "3600000")
			defer n.Abandon()
			p := n.lead()
			for i := range 20 {
				put(t, p, "key", fmt.Sprint(i))
			}
			wait(59 * time.Minute)
			if n.cleanings() > 0 {
				t.Error("cleaned below the ratio")
			}
			wait(2 * time.Minute)
			if n.cleanings() != 1 {
				t.Errorf("%d cleanings", n.cleanings())
			}
		})
	})
}

// The cleanup policy can change at run time.
func TestCleanerFollowsPolicies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := cleanerNode(t, nil, "cleanup.policy", "delete", "retention.ms", "-1")
		defer n.Abandon()
		p := n.lead()
		_, err := p.Append(AppendRequest{
			Batch:       spec{keys: []string{""}, times: []int64{time.Now().UnixMilli()}}.build(t),
			ExpectEpoch: -1, Now: time.Now(),
		})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			put(t, p, "key", fmt.Sprint(i))
		}
		wait(time.Hour)
		if n.cleanings() > 0 || p.Size() < 20*100 {
			t.Error("cleaned")
		}
		with := func(more ...string) *config.Topic {
			return topicConfig(t, append([]string{"internal.segment.bytes", "600"}, more...)...)
		}
		n.SetConfig("t", with("cleanup.policy", "compact"))
		wait(16 * time.Second)
		if n.cleanings() != 1 || !strings.Contains(n.logs.String(), `"without key"=1`) {
			t.Errorf("%d cleanings: %s", n.cleanings(), n.logs)
		}
		n.SetConfig("t", with("cleanup.policy", "delete", "retention.ms", "-1"))
		for i := range 20 {
			put(t, p, "key", fmt.Sprint(i))
		}
		wait(time.Hour)
		if n.cleanings() != 1 {
			t.Error("cleaned")
		}
		n.SetConfig("t", with("cleanup.policy", "compact,delete", "retention.ms", "18000000"))
		wait(16 * time.Second)
		if n.cleanings() != 2 || p.Offsets().Start != 0 {
			t.Errorf("%d cleanings, start %d", n.cleanings(), p.Offsets().Start)
		}
		wait(6 * time.Hour)
		if o := p.Offsets(); o.Start != o.End || o.End != 41 {
			t.Errorf("retention left %+v", o)
		}
	})
}

// The number of workers and the throttle can change at run time.
func TestCleanerSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := cleanerNode(t, []string{"log.cleaner.threads=0"})
		defer n.Abandon()
		p := n.lead()
		for i := range 30 {
			put(t, p, "key", fmt.Sprint(i))
		}
		wait(time.Hour)
		if n.cleanings() > 0 {
			t.Error("cleaned with zero threads")
		}
		size := p.Size()
		n.SetBrokerConfig(brokerConfig(t, "log.cleaner.threads=3",
			fmt.Sprintf("log.cleaner.io.max.bytes.per.second=%d", size/10)))
		wait(5 * time.Second)
		if n.cleanings() > 0 {
			t.Error("faster than the throttle")
		}
		wait(30 * time.Second)
		if n.cleanings() != 1 {
			t.Errorf("%d cleanings", n.cleanings())
		}
		for i := range 60 {
			put(t, p, "key", fmt.Sprint(i))
		}
		wait(18 * time.Second) // a compaction is now running
		n.SetBrokerConfig(brokerConfig(t, "log.cleaner.threads=0"))
		synctest.Wait()
		before := n.cleanings()
		wait(time.Hour)
		if n.cleanings() != before {
			t.Error("cleaned with zero threads")
		}
		n.SetBrokerConfig(brokerConfig(t, "log.cleaner.threads=1"))
		wait(16 * time.Second)
		if n.cleanings() != before+1 {
			t.Errorf("%d cleanings, %d before", n.cleanings(), before)
		}
		list, _ := consume(t, p, ReadCommitted)
		if last := list[len(list)-1]; last.offset != 89 || len(list) > 10 {
			t.Errorf("%d records, the last %+v", len(list), last)
		}
	})
	n, err := OpenLogDir(Options{
		FS: vfs.NewMem(), Dir: "/data", NodeID: 1,
		Config: brokerConfig(t, "log.cleaner.enable=false"),
	}, start)
	if err != nil || n.env.cleaner != nil {
		t.Fatal(err)
	}
	n.Abandon()
}

// An uncleanable log is logged once, counted and skipped. Other logs are still compacted.
func TestUncleanable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := cleanerNode(t, []string{"log.cleaner.backoff.ms=1000"})
		defer n.Abandon()
		bad := n.lead()
		good, err := n.Create("good", protocol.UUID{7}, 0, n.topic, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		mustLead(t, good, 0)
		put(t, bad, "key", "damaged")
		f, err := n.fsys.OpenFile("/data/t-0/00000000000000000000.log", os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt([]byte{0xff}, 80); err != nil {
			t.Fatal(err)
		}
		f.Close()
		for i := range 40 {
			put(t, bad, "key", fmt.Sprint(i))
			put(t, good, "key", fmt.Sprint(i))
			wait(time.Second)
		}
		if got := strings.Count(n.logs.String(), "cannot be cleaned"); got != 1 {
			t.Errorf("logged %d times", got)
		}
		if bad.Err() != nil || good.Size() > 2000 || bad.Size() < 40*80 {
			t.Errorf("%v, %d and %d bytes", bad.Err(), bad.Size(), good.Size())
		}
		metrics := map[string]float64{}
		families, err := n.registerer.(*prometheus.Registry).Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			m := f.Metric[0]
			if strings.HasPrefix(f.GetName(), "oncelog_cleaner_") {
				name := strings.TrimPrefix(f.GetName(), "oncelog_cleaner_")
				metrics[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
		if metrics["uncleanable_partitions"] != 1 || metrics["runs_total"] < 5 ||
			metrics["read_bytes_total"] <= metrics["written_bytes_total"] ||
			len(metrics) != len(cleanerDescs) {
			t.Errorf("%v", metrics)
		}
	})
}

// A full disk is logged once. The partition stays online and is compacted when space is available.
func TestFullDiskDelaysCleaning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := cleanerNode(t, []string{"log.cleaner.threads=0", "log.cleaner.backoff.ms=1000"})
		defer n.Abandon()
		p := n.lead()
		for i := range 40 {
			put(t, p, fmt.Sprint("key ", i*(i%2)), fmt.Sprint(i))
		}
		m := n.fsys.(*vfs.Mem)
		_, free, _ := m.Usage("/")
		m.SetCapacity(1<<40 - free + 50)
		n.SetBrokerConfig(brokerConfig(t, "log.cleaner.threads=1", "log.cleaner.backoff.ms=1000"))
		wait(time.Minute)
		got := strings.Count(n.logs.String(), "no space left to clean")
		if got != 1 || n.cleanings() != 0 || p.Err() != nil {
			t.Fatalf("logged %d times: %s", got, n.logs)
		}
		m.SetCapacity(0)
		wait(time.Minute)
		if n.cleanings() == 0 {
			t.Errorf("not cleaned: %s", n.logs)
		}
	})
}

// With RollEarly, a log with few keys stays far below segment.bytes, and a log with unique keys
// rolls only a few times.
func TestRollEarly(t *testing.T) {
	for _, keys := range []int{10, math.MaxInt} {
		synctest.Test(t, func(t *testing.T) {
			n := cleanerNode(t, nil)
			defer n.Abandon()
			n.topic = topicConfig(t, "cleanup.policy", "compact", "segment.bytes", "104857600")
			n.topic.RollEarly = true
			p, err := n.Create("offsets", protocol.UUID{8}, 0, n.topic, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			mustLead(t, p, 0)
			records := testenv.Size(400, 20_000)
			value := strings.Repeat("v", 20<<20/records)
			for i := range records {
				s := spec{keys: []string{fmt.Sprint("key ", i%keys)}, value: value}
				_, err := p.Append(AppendRequest{
					Batch: s.build(t), Origin: OriginCoordinator, ExpectEpoch: -1, Now: time.Now(),
				})
				if err != nil {
					t.Fatal(err)
				}
				if i%(records/200) == 0 {
					wait(time.Second)
				}
			}
			wait(time.Minute)
			segments := p.log.Segments()
			if keys == 10 && (p.Size() > 8<<20 || len(segments) > 4) {
				t.Errorf("%d bytes in %v", p.Size(), segments)
			}
			if keys > 10 && (p.Size() < 20<<20 || len(segments) > 8 || n.cleanings() > 8) {
				t.Errorf("%d bytes in %v, %d cleanings", p.Size(), segments, n.cleanings())
			}
			list, position := consume(t, p, ReadUncommitted)
			if position != int64(records) || list[len(list)-1].offset != position-1 {
				t.Errorf("read up to %d, %d records", position, len(list))
			}
		})
	}
}

func TestDirtiestIsCleanedFirst(t *testing.T) {
	n := open(t, vfs.NewMem(), compactedTopic(t, 600, "min.cleanable.dirty.ratio", "0.01"))
	n.SetBrokerConfig(brokerConfig(t, "log.cleaner.threads=0"))
	c := n.env.cleaner
	write := func(p *Partition, prefix string) {
		for i := range 40 {
			mustProduce(t, p, spec{keys: []string{fmt.Sprint(prefix, i)}})
		}
	}
	partly := n.lead()
	whole, err := n.Create("whole", protocol.UUID{9}, 0, n.topic, start)
	if err != nil {
		t.Fatal(err)
	}
	mustLead(t, whole, 0)
	write(partly, "clean ")
	if !n.clean(partly, start) {
		t.Fatal("not dirty")
	}
	write(partly, "new ")
	write(whole, "new ")
	c.enqueue(partly)
	c.enqueue(whole)
	c.evaluate(start)
	for _, want := range []*Partition{whole, partly, nil} {
		if p, d, _ := c.takeDirtiest(); p != want {
			t.Fatalf("the next one has a ratio of %v", d.ratio())
		}
	}
}

// The timer for the old lag must not delay a compaction that is due under the new one.
func TestShortenedCompactionLagTakesEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := cleanerNode(t, nil, "min.compaction.lag.ms", "86400000")
		defer n.Abandon()
		p := n.lead()
		for i := range 20 {
			put(t, p, "key", fmt.Sprint(i))
		}
		wait(time.Minute)
		n.SetConfig("t", compactedTopic(t, 600, "min.compaction.lag.ms", "300000"))
		wait(5 * time.Minute)
		if got := n.cleanings(); got != 1 {
			t.Errorf("%d compactions, want 1", got)
		}
	})
}

package partition

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

func TestRetention(t *testing.T) {
	// Three 78-byte batches fit into a segment, so the base offsets are 0, 3, 6 and 9.
	for _, tt := range []struct {
		name  string
		topic []string
		old   int // batches with an old timestamp
		start int64
	}{
		{"nothing", []string{"retention.ms", "-1"}, 10, 0},
		{"size", []string{"retention.ms", "-1", "retention.bytes", "390"}, 0, 3},
		{"size, to the byte", []string{"retention.ms", "-1", "retention.bytes", "312"}, 0, 6},
		{"time", []string{"retention.ms", "1000"}, 7, 6},
		{"all of it", []string{"retention.ms", "1000"}, 10, 10},
		{"compacted", []string{"retention.ms", "1000", "cleanup.policy", "compact"}, 10, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			disk := vfs.NewMem()
			settings := append(tt.topic, "internal.segment.bytes", "250")
			n := open(t, disk, topicConfig(t, settings...))
			p := n.lead()
			for i := range 10 {
				ts := start.UnixMilli()
				value := "1234567"
				if i < tt.old {
					ts -= 5000
					value = "123456" // offsets the longer timestamp delta
				}
				a := mustProduce(t, p, spec{
					pid: 3, seq: int32(i), times: []int64{ts}, value: value,
				})
				if i == 0 && len(stored(t, p, a.BaseOffset)) != 78 {
					t.Fatal(len(stored(t, p, 0)))
				}
			}
			must(t, p.applyRetention(start))
			if o := p.Offsets(); o.Start != tt.start || o.End != 10 {
				t.Errorf("%+v, want start %d", o, tt.start)
			}
			if got := p.epochs.get().at(tt.start); got != 0 {
				t.Errorf("epoch at the start: %d", got)
			}
			for _, name := range listDir(t, disk, p.dir) {
				offset := int64(0)
				ext := filepath.Ext(name)
				if ext == log.ExtSnapshot || ext == logdir.ExtWindow {
					if _, err := fmt.Sscanf(name, "%d", &offset); err != nil || offset < tt.start {
						t.Errorf("%s is left: %v", name, err)
					}
				}
			}
			// Sequence numbers outlive their records, also across a restart.
			for range 2 {
				a := mustProduce(t, p, spec{pid: 3, seq: 9, value: "12345"})
				if !a.Duplicate || a.BaseOffset != 9 {
					t.Errorf("%+v", a)
				}
				n.close()
				n = open(t, disk, n.topic)
				p = n.lead()
			}
		})
	}
}

// Each background task runs when it is due, and not earlier.
func TestHousekeeping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		n := &node{
			t: t, topic: topicConfig(t, "retention.ms", "1000", "file.delete.delay.ms", "5000",
				"flush.ms", "700"),
		}
		var err error
		n.LogDir, err = OpenLogDir(Options{
			FS: disk, Dir: "/data", NodeID: 1,
			Config:      brokerConfig(t, "producer.id.expiration.ms=1000000"),
			TopicConfig: func(string) *config.Topic { return n.topic },
		}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		defer n.Abandon()
		n.now = time.Now()
		p := n.lead()
		a, err := p.Append(AppendRequest{
			Batch: spec{pid: 3, n: 2, times: []int64{time.Now().UnixMilli(),
				time.Now().UnixMilli()}}.build(t), ExpectEpoch: -1, Now: time.Now(),
		})
		if err != nil {
			t.Fatal(a, err)
		}
		exists := func(name string) bool {
			_, err := disk.Stat(name)
			return err == nil
		}
		time.Sleep(699 * time.Millisecond)
		synctest.Wait()
		if p.log.Durable() != 0 {
			t.Error("synced before flush.ms")
		}
		time.Sleep(time.Millisecond)
		synctest.Wait()
		if p.log.Durable() != 2 || exists("/data/replication-offset-checkpoint") {
			t.Error("flush.ms", p.log.Durable())
		}
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if !exists("/data/replication-offset-checkpoint") ||
			exists("/data/recovery-point-offset-checkpoint") {
			t.Error("checkpoint of the high watermark")
		}
		time.Sleep(25 * time.Second)
		synctest.Wait()
		if p.Offsets().Start != 2 || !exists("/data/t-0/00000000000000000000.log.deleted") {
			t.Error("first retention after 30 s", p.Offsets())
		}
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if exists("/data/t-0/00000000000000000000.log.deleted") {
			t.Error("removed segment is left")
		}
		time.Sleep(30 * time.Second)
		synctest.Wait()
		if !exists("/data/recovery-point-offset-checkpoint") {
			t.Error("checkpoint of the recovery points")
		}
		time.Sleep(20 * time.Minute)
		synctest.Wait()
		if list, err := p.Producers(); err != nil || len(list) != 0 {
			t.Error("producers expire", list, err)
		}
		must(t, n.Delete("t", 0))
		time.Sleep(6 * time.Second)
		synctest.Wait()
		for _, name := range listDir(t, disk, "/data") {
			if strings.HasSuffix(name, logdir.DeleteSuffix) {
				t.Error("deleted partition is left")
			}
		}
	})
}

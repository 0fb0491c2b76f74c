package inspect

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/config"
	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/partition"
	"oncelog/protocol"
)

// A workload drives a log directory at random: transactions, leader changes, compaction, retention,
// producer expiry, deletions and restarts. It runs in a synctest bubble.
type workload struct {
	t       *testing.T
	random  *rand.Rand
	options partition.Options
	dir     *partition.LogDir
	epoch   int32
	topics  [2]workTopic
}

type workTopic struct {
	name      string
	id        [16]byte
	producers [3]struct {
		epoch    int16
		sequence int32
	}
}

// eachSeed runs a test in a synctest bubble once per seed. CHECK_SEEDS sets their number.
func eachSeed(t *testing.T, test func(*testing.T, *rand.Rand)) {
	seeds, _ := strconv.Atoi(os.Getenv("CHECK_SEEDS"))
	for seed := range uint64(cmp.Or(seeds, 1)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func workOptions(t *testing.T) partition.Options {
	cfg := nodeConfig(t, "log.recovery.max.bytes=4000", "log.retention.check.interval.ms=5000",
		"log.initial.task.delay.ms=0",
		"log.cleaner.backoff.ms=1000", "log.cleaner.dedupe.buffer.size=1048576",
		"transaction.partition.verification.enable=false",
		"producer.id.expiration.ms=10000", "producer.id.expiration.check.interval.ms=5000")
	topics := map[string]*config.Topic{}
	for _, policy := range []string{"compact", "delete"} {
		topics[policy] = cfg.Topic(map[string]string{
			"cleanup.policy": policy, "internal.segment.bytes": "500",
			"index.interval.bytes": "100", "retention.bytes": "1500",
			"delete.retention.ms": "1000", "min.cleanable.dirty.ratio": "0.01",
			"file.delete.delay.ms": "1000",
		})
	}
	return partition.Options{
		Dir: "/data", NodeID: 1, Config: cfg, TopicConfig: func(name string) *config.Topic {
			return topics[name]
		},
	}
}

func newWorkload(t *testing.T, fsys vfs.FS, random *rand.Rand) *workload {
	w := &workload{t: t, random: random, options: workOptions(t)}
	w.options.FS = fsys
	w.topics = [2]workTopic{
		{name: "compact", id: protocol.NewUUID()}, {name: "delete", id: protocol.NewUUID()},
	}
	w.open()
	t.Cleanup(func() { w.dir.Abandon() })
	return w
}

func (w *workload) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *workload) open() {
	set, err := partition.OpenLogDir(w.options, time.Now())
	w.must(err)
	w.dir = set
	w.epoch++
}

func (w *workload) step() {
	defer synctest.Wait()
	topic := &w.topics[w.random.IntN(len(w.topics))]
	p, err := w.dir.Create(topic.name, topic.id, 0, w.options.TopicConfig(topic.name), time.Now())
	w.must(err)
	w.must(p.Lead(w.epoch, []int32{1}, []int32{1}))
	id := w.random.Int64N(int64(len(topic.producers)))
	producer := &topic.producers[id]
	switch n := w.random.IntN(200); {
	case n < 1:
		w.must(w.dir.Delete(topic.name, 0))
		*topic = workTopic{name: topic.name, id: protocol.NewUUID()}
	case n < 3:
		w.must(w.dir.Close())
		w.open()
	case n < 6:
		w.dir.Abandon()
		w.open()
	case n < 8 && topic.name == "delete":
		_, err = p.DeleteRecords(w.random.Int64N(p.Offsets().HW + 1))
	case n < 14:
		w.epoch++
	case n < 30:
		time.Sleep(6 * time.Second)
	case n < 80:
		if producer.epoch == 0 || n%3 == 0 {
			producer.epoch++
			producer.sequence = 0
		}
		_, err = p.WriteMarker(partition.MarkerRequest{
			ProducerID: id, Epoch: producer.epoch, Commit: n%2 == 0, ExpectEpoch: -1,
			Now: time.Now(),
		})
	default:
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
			ProducerID: id, ProducerEpoch: producer.epoch, BaseSequence: producer.sequence,
			Transactional: id > 0,
			BaseTimestamp: time.Now().UnixMilli(), MaxTimestamp: -1,
		}, []protocol.Record{{Key: []byte{byte(n % 5)}, Value: []byte("value")}})
		w.must(err)
		producer.sequence++
		// A coordinator's batch is accepted even if the producer has expired.
		_, err = p.Append(partition.AppendRequest{
			Batch: b, Origin: partition.OriginCoordinator, ExpectEpoch: -1, Now: time.Now(),
		})
		w.must(err)
	}
	w.must(err)
}

// damageIn returns the errors and warnings of a check.
func damageIn(fsys vfs.FS, o CheckOptions) (lines string) {
	r, err := Check(fsys, "/data", o)
	if err != nil {
		return err.Error()
	}
	for _, f := range r.Findings {
		if f.Severity > Note || strings.Contains(f.What, "not checked") {
			lines += f.String() + "\n"
		}
	}
	return lines
}

// TestKillLeavesNoDamage kills the broker before every change to the disk. The check finds no
// damage, and the next start has nothing to log.
func TestKillLeavesNoDamage(t *testing.T) {
	eachSeed(t, func(t *testing.T, random *rand.Rand) {
		disk := vfs.NewMem()
		var mu sync.Mutex
		kills := map[*vfs.Mem]vfs.Op{}
		changes := 0
		stride := testenv.Size(17, 1)
		w := newWorkload(t, vfs.Inject(disk, func(op vfs.Op) error {
			if op.Kind.Changes() && op.Kind != vfs.OpSync && op.Kind != vfs.OpSyncDir {
				mu.Lock()
				defer mu.Unlock()
				changes++
				if changes%stride == 0 {
					kills[disk.CrashClone(nil)] = op
				}
			}
			return nil
		}), random)
		take := func() (taken map[*vfs.Mem]vfs.Op) {
			mu.Lock()
			defer mu.Unlock()
			taken = kills
			kills = map[*vfs.Mem]vfs.Op{}
			return taken
		}
		take() // the directory was not formatted yet
		n := 0
		for range 250 {
			w.step()
			for killed, op := range take() {
				if found := damageIn(killed, CheckOptions{}); found != "" {
					t.Fatalf("killed before %v:\n%s", op, found)
				}
				n++
				if n%8 != 0 && !strings.HasSuffix(op.Name, ".snapshot") {
					continue // starts are slow
				}
				var logs bytes.Buffer
				o := w.options
				warnings := slog.NewTextHandler(&logs, &slog.HandlerOptions{Level: slog.LevelWarn})
				o.FS = killed
				o.Logger = slog.New(warnings)
				set, err := partition.OpenLogDir(o, time.Now())
				w.must(err)
				w.must(set.Close())
				if found := logs.String() + damageIn(killed, CheckOptions{}); found != "" {
					t.Fatalf("started and stopped after a kill before %v:\n%s", op, found)
				}
			}
		}
	})
}

// TestLiveCheckFindsNoDamage lets the broker work between the check's accesses to the disk.
func TestLiveCheckFindsNoDamage(t *testing.T) {
	eachSeed(t, func(t *testing.T, random *rand.Rand) {
		disk := vfs.NewMem()
		w := newWorkload(t, disk, random)
		turn := make(chan struct{})
		result := make(chan string)
		paced := vfs.Inject(disk, func(vfs.Op) error {
			<-turn
			return nil
		})
		for i := 0; i < 30 && !t.Failed(); i++ {
			go func() { result <- damageIn(paced, CheckOptions{Live: true}) }()
			for checking := true; checking; {
				select {
				case turn <- struct{}{}:
					synctest.Wait()
					if random.IntN(150) == 0 {
						for range random.IntN(40) {
							w.step()
						}
					}
				case found := <-result:
					checking = false
					if found != "" {
						t.Error(found)
					}
				}
			}
		}
	})
}

// The test modifies the files of a killed broker. The log has three segments, each with its own
// leader epoch and an aborted transaction. The recovery point is at the last segment.
func TestCheckDistinguishesDamageFromLag(t *testing.T) {
	disk := vfs.NewMem()
	o := workOptions(t)
	o.FS = disk
	o.Config = nodeConfig(t, "transaction.partition.verification.enable=false")
	w := &workload{t: t, options: o}
	w.open()
	p, err := w.dir.Create("t", [16]byte{1}, 0, o.TopicConfig("delete"), time.Now())
	w.must(err)
	for i := range int32(3) {
		w.must(p.Lead(i, []int32{1}, []int32{1}))
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
			ProducerID: 7, BaseSequence: i, Transactional: true,
			BaseTimestamp: time.Now().UnixMilli(), MaxTimestamp: -1,
		},
			[]protocol.Record{{Value: make([]byte, 300)}})
		w.must(err)
		_, err = p.Append(partition.AppendRequest{Batch: b, ExpectEpoch: -1, Now: time.Now()})
		w.must(err)
		_, err = p.WriteMarker(partition.MarkerRequest{
			ProducerID: 7, ExpectEpoch: -1, Now: time.Now(),
		})
		w.must(err)
	}
	w.must(p.Sync())
	w.dir.Abandon()
	w.must(putFile(disk, "/data/"+logdir.RecoveryPointFile, []byte("0\n1\nt 0 4\n")))

	for _, tt := range []struct {
		file   string
		change func([]byte) []byte // nil removes the file
		want   string              // "" for no damage
	}{
		{logdir.LeaderEpochsFile, replaceWith("0\n2\n0 0\n1 2\n"), ""},
		{logdir.LeaderEpochsFile, replaceWith("0\n1\n0 0\n"), "offset 2 has epoch 0"},
		{logdir.LeaderEpochsFile, replaceWith("0\n3\n0 0\n1 2\n9 4\n"), "offset 4 has epoch 9"},
		{log.FileName(4, log.ExtTxnIndex), nil, ""},
		{log.FileName(2, log.ExtTxnIndex), nil, "aborted at 3"},
		{log.FileName(4, log.ExtSnapshot), replaceWith(""), ""},
		{log.FileName(2, log.ExtSnapshot), replaceWith(""), "ignores it"},
		{log.FileName(4, log.ExtSnapshot), wrongSequence, "last sequence"},
		{log.FileName(4, log.ExtLog), func(b []byte) []byte { return append(b, b[:99]...) }, ""},
		{log.FileName(4, log.ExtLog), func(b []byte) []byte {
			b[99]++
			return b
		}, "CRC"},
		{log.FileName(2, log.ExtLog), cutBy(5), "before the end of the segment"},
		{log.FileName(2, log.ExtLog), nil, "offsets from 2 to 3 are missing"},
		{log.FileName(0, log.ExtLog), nil, "its .log is missing"},
		{log.FileName(2, log.ExtIndex), nil, "missing"},
		{"../" + logdir.RecoveryPointFile, replaceWith("0\n1\nt 0 9\n"), "durable up to 9"},
	} {
		changed := disk.CrashClone(nil)
		name := "/data/t-0/" + tt.file
		data, err := vfs.ReadFile(changed, name, 1<<20)
		w.must(err)
		w.must(changed.Remove(name))
		if tt.change != nil {
			w.must(putFile(changed, name, tt.change(data)))
		}
		for _, live := range []bool{false, true} {
			got := damageIn(changed, CheckOptions{Live: live})
			if !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
				t.Errorf("%s, live %v: found %q, want %q", tt.file, live, got, tt.want)
			}
		}
	}
}

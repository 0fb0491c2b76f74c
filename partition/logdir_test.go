package partition

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

func TestNewDirectory(t *testing.T) {
	disk := vfs.NewMem()
	n := open(t, disk, topicConfig(t))
	p := n.lead()
	if n.ClusterID() == "" || n.DirectoryID() == [16]byte{} || n.PreviousBrokerEpoch() != -1 {
		t.Error("no ids")
	}
	if p.Topic() != "t" || p.Index() != 0 || p.TopicID() != [16]byte{1} || n.Get("t", 1) != nil ||
		n.GetByID([16]byte{1}, 0) != p {
		t.Error("wrong partition")
	}
	// Nothing is written for an epoch before its first sync.
	p.createFiles()
	if slices.Contains(listDir(t, disk, "/data/t-0"), logdir.LeaderEpochsFile) {
		t.Error("leader epochs were written")
	}
	mustProduce(t, p, spec{})
	mustProduce(t, p, spec{n: 2})
	must(t, p.Sync())
	wantFile(t, disk, "/data/t-0/leader-epoch-checkpoint", "0\n1\n0 0\n")
	id := n.ClusterID()
	n.close()
	want := []string{
		"00000000000000000000.index", "00000000000000000000.log", "00000000000000000000.timeindex",
		logdir.LeaderEpochsFile, logdir.MetadataFile,
	}
	if got := listDir(t, disk, "/data/t-0"); !slices.Equal(got, want) {
		t.Errorf("%v\nwant %v", got, want)
	}
	wantFile(t, disk, "/data/replication-offset-checkpoint", "0\n1\nt 0 3\n")
	wantFile(t, disk, "/data/recovery-point-offset-checkpoint", "0\n1\nt 0 3\n")
	again := open(t, disk, topicConfig(t))
	if again.ClusterID() != id || again.PreviousBrokerEpoch() != 7 ||
		slices.Contains(listDir(t, disk, "/data"), logdir.CleanShutdownFile) {
		t.Error("want a clean start that removes the marker")
	}
	if o := again.Get("t", 0).Offsets(); o != (Offsets{0, 3, 3, 3, -1}) {
		t.Errorf("%+v", o)
	}
}

func TestSecondProcessIsRejected(t *testing.T) {
	disk := vfs.NewMem()
	n := open(t, disk, topicConfig(t))
	_, err := tryOpen(t, disk, "/data", n.topic)
	if err == nil || !strings.Contains(err.Error(), "log directory /data is in use") {
		t.Fatal(err)
	}
	n.close()
	open(t, disk, n.topic)
}

// The failed start keeps the clean-shutdown marker.
func TestUnknownSubdirectoryAbortsStart(t *testing.T) {
	for name, rejected := range map[string]bool{
		"junk": true, "x-y-z": true, "lost+found": false, ".hidden": false, "raft": false,
		"__cluster_metadata-0":                          false,
		"gone-0.0123456789abcdef0123456789abcdef-stray": false,
	} {
		disk := vfs.NewMem()
		n := open(t, disk, topicConfig(t))
		mustProduce(t, n.lead(), spec{})
		n.close()
		must(t, disk.MkdirAll(filepath.Join("/data", name), 0o755))
		overwrite(t, disk, "/data/junk.txt", []byte("x"))
		again, err := tryOpen(t, disk, "/data", n.topic)
		if !rejected {
			if err != nil || again.Get("t", 0).Offsets().End != 1 ||
				len(slices.Collect(again.All())) != 1 {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		if err == nil || !strings.Contains(err.Error(), name) ||
			!slices.Contains(listDir(t, disk, "/data"), logdir.CleanShutdownFile) {
			t.Errorf("%s: %v", name, err)
		}
		must(t, disk.RemoveAll(filepath.Join("/data", name)))
		if open(t, disk, n.topic).PreviousBrokerEpoch() != 7 {
			t.Errorf("%s: the start after it isn't clean", name)
		}
	}
}

func TestDeleteAndStray(t *testing.T) {
	disk := vfs.NewMem()
	n := open(t, disk, topicConfig(t))
	p := n.lead()
	mustProduce(t, p, spec{})
	res, err := p.Read(ReadRequest{MaxBytes: 1 << 20, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer res.Slice.Release()
	must(t, errors.Join(n.Delete("t", 0), n.Delete("t", 0)))
	if n.Get("t", 0) != nil || n.GetByID([16]byte{1}, 0) != nil {
		t.Error("still there")
	}
	_, err = p.Append(spec{}.request(t))
	wantCode(t, err, kerr.UnknownTopicOrPartition)
	got := make([]byte, res.Slice.Len)
	if true {
		if _, err := res.Slice.ReadAt(got, 0); err != nil {
			t.Error("a pinned slice became unreadable", err)
		}
	}
	// A new topic with the same name starts empty.
	p = n.lead()
	if p.Offsets().End != 0 {
		t.Error("old records in a new topic")
	}
	mustProduce(t, p, spec{})
	q, err := n.Create("t", protocol.UUID{2}, 0, n.topic, start)
	if err != nil || q == p || q.Offsets().End != 0 {
		t.Fatal(err)
	}
	if same, err := n.Create("t", protocol.UUID{2}, 0, n.topic, start); err != nil || same != q {
		t.Error("created twice", err)
	}
	q.createFiles()
	must(t, n.Stray("t", 0))
	n.close()
	deleted := 0
	strays := 0
	for _, name := range listDir(t, disk, "/data") {
		switch _, _, suffix, _ := logdir.ParseDirName(name); suffix {
		case logdir.DeleteSuffix:
			deleted++
		case logdir.StraySuffix:
			strays++
		}
	}
	if deleted != 1 || strays != 2 {
		t.Errorf("%d deleted, %d strays: %v", deleted, strays, listDir(t, disk, "/data"))
	}
}

// A directory without partition.metadata is removed if it has no records. Otherwise it is offline
// until Create or Stray.
func TestDirectoryWithoutMetadata(t *testing.T) {
	disk := vfs.NewMem()
	n := open(t, disk, topicConfig(t))
	mustProduce(t, n.lead(), spec{})
	e, err := n.Create("e", protocol.UUID{3}, 0, n.topic, start)
	if err != nil {
		t.Fatal(err)
	}
	e.createFiles()
	n.close()
	overwrite(t, disk, "/data/e-0/partition.metadata", nil)
	must(t, disk.Remove("/data/t-0/partition.metadata"))
	n = open(t, disk, n.topic)
	unidentified := n.Get("t", 0)
	left := listDir(t, disk, "/data")
	if len(slices.Collect(n.All())) != 1 || slices.Contains(left, "e-0") ||
		!slices.Contains(left, "t-0") {
		t.Errorf("%v", left)
	}
	err = unidentified.Err()
	if !errors.Is(err, kerr.KafkaStorageError) ||
		!strings.Contains(n.logs.String(), "/data/t-0/partition.metadata") {
		t.Errorf("%v: %s", err, n.logs)
	}
	p, err := n.Create("t", protocol.UUID{1}, 0, n.topic, start)
	if err != nil || p.Err() != nil || p.log.End() != 1 || n.GetByID(protocol.UUID{1}, 0) != p ||
		n.Get("t", 0) != p {
		t.Fatal(p.Err(), err)
	}
	n.close()
	n = open(t, disk, n.topic)
	if n.GetByID(protocol.UUID{1}, 0) == nil {
		t.Error("the id was not persisted")
	}
	n.close()
	overwrite(t, disk, "/data/t-0/partition.metadata", []byte("nonsense"))
	n = open(t, disk, n.topic)
	must(t, n.Stray("t", 0))
	left = listDir(t, disk, "/data")
	if n.Get("t", 0) != nil || !slices.ContainsFunc(left, func(s string) bool {
		return strings.HasPrefix(s, "t-0.") && strings.HasSuffix(s, "-stray")
	}) {
		t.Errorf("%v", left)
	}
}

// callGetters calls each method that has no parameter and returns a plain value. None may panic.
func callGetters(value any) {
	for _, method := range reflect.ValueOf(value).Methods() {
		signature := method.Type()
		if signature.NumIn() > 0 || signature.NumOut() == 0 {
			continue
		}
		if result := signature.Out(0); result.Kind() != reflect.Func {
			method.Call(nil)
		}
	}
}

// A partition that cannot be opened is offline, logs one error, keeps its checkpoints and affects
// no other.
func TestOldFormatIsOffline(t *testing.T) {
	disk := vfs.NewMem()
	n := open(t, disk, topicConfig(t))
	mustProduce(t, n.lead(), spec{})
	good, err := n.Create("good", protocol.UUID{4}, 0, n.topic, start)
	if err != nil {
		t.Fatal(err)
	}
	good.createFiles() // Close could otherwise cancel the background creation
	n.close()
	old := []byte{
		0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 22, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff,
		0xff, 0xff, 0, 0, 0, 0,
	}
	binary.BigEndian.PutUint32(old[12:], crc32.ChecksumIEEE(old[16:]))
	overwrite(t, disk, "/data/t-0/00000000000000000000.log", old)
	n = open(t, disk, n.topic)
	p := n.Get("t", 0)
	wantCode(t, p.Lead(1, []int32{1}, []int32{1}), kerr.KafkaStorageError)
	_, err = p.Append(spec{}.request(t))
	wantCode(t, err, kerr.KafkaStorageError)
	_, _, err = read(t, p, ReadRequest{})
	wantCode(t, err, kerr.KafkaStorageError)
	for range p.Batches(0) {
	}
	for _, view := range []any{p, p.Tier(), p.Mirror()} {
		callGetters(view)
	}
	n.SetConfig("t", n.topic)
	if got := strings.Count(n.logs.String(), "level=ERROR"); got != 1 {
		t.Errorf("%d lines: %s", got, n.logs)
	}
	if err := n.Get("good", 0).Err(); err != nil {
		t.Error(err)
	}
	n.close()
	got := string(readFile(t, disk, "/data/replication-offset-checkpoint"))
	if !strings.Contains(got, "t 0 1\n") {
		t.Errorf("%q", got)
	}
	if slices.Contains(listDir(t, disk, "/data"), logdir.CleanShutdownFile) {
		t.Error("the stop counts as clean")
	}
}

// Clean restarts do not touch the snapshot of an unused partition.
func TestStateIsLoadedWhenNeeded(t *testing.T) {
	disk := vfs.NewMem()
	n := open(t, disk, topicConfig(t))
	mustProduce(t, n.lead(), spec{pid: 5})
	n.close()
	var mu sync.Mutex
	var read []string
	fsys := vfs.Inject(disk, func(op vfs.Op) error {
		if strings.HasSuffix(op.Name, log.ExtSnapshot) ||
			strings.HasSuffix(op.Name, logdir.ExtWindow) {
			mu.Lock()
			defer mu.Unlock()
			read = append(read, op.Name)
		}
		return nil
	})
	for range 2 {
		n = open(t, fsys, n.topic)
		p := n.Get("t", 0)
		mustLead(t, p, p.epochs.get().latest()+1)
		n.close()
	}
	if len(read) > 0 {
		t.Errorf("%v", read)
	}
	n = open(t, fsys, n.topic)
	if a := mustProduce(t, n.lead(), spec{pid: 5}); !a.Duplicate {
		t.Errorf("%+v", a)
	}
}

func TestMetrics(t *testing.T) {
	registry := prometheus.NewRegistry()
	n := &node{t: t, topic: topicConfig(t), now: start}
	var err error
	n.LogDir, err = OpenLogDir(Options{
		FS: vfs.NewMem(), Dir: "/data", NodeID: 1, Config: brokerConfig(t), Registerer: registry,
	}, start)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Abandon)
	p := n.lead()
	mustProduce(t, p, spec{n: 3})
	mustProduce(t, p, spec{pid: 4, txn: true, n: 2})
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		name := strings.TrimPrefix(f.GetName(), "oncelog_partition_")
		got[name] = f.GetMetric()[0].GetGauge().GetValue()
	}
	for name, want := range map[string]float64{
		"end_offset": 5, "high_watermark": 5, "last_stable_offset": 3, "last_stable_offset_lag": 2,
		"open_transactions": 1, "offline": 0, "start_offset": 0, "size_bytes": float64(p.Size()),
	} {
		if got[name] != want {
			t.Errorf("%s is %v, want %v", name, got[name], want)
		}
	}
	if count, age := p.OpenTransactions(start.Add(time.Minute)); count != 1 || age != time.Minute {
		t.Error(count, age)
	}
}

// TestConcurrentUse runs all operations concurrently for the race detector.
func TestConcurrentUse(t *testing.T) {
	n := open(t, vfs.NewMem(), smallSegments(t))
	p := n.lead()
	var running sync.WaitGroup
	stop := make(chan struct{})
	for id := range int64(3) {
		running.Go(func() {
			for i := range int32(60) {
				mustProduce(t, p, spec{pid: id + 1, seq: i, txn: id > 0})
				if id > 0 && i%4 == 3 {
					endTxn(t, p, id+1, 0, i%8 == 3)
				}
			}
		})
	}
	var readers sync.WaitGroup
	for _, isolation := range []Isolation{ReadUncommitted, ReadCommitted} {
		readers.Go(func() {
			for from := int64(0); ; {
				batches, res, err := read(t, p, ReadRequest{
					Offset: from, CurrentLeaderEpoch: -1, Isolation: isolation,
				})
				if isCode(err, kerr.OffsetOutOfRange) {
					from = p.Offsets().Start
					continue
				}
				if err != nil {
					t.Error(err)
					return
				}
				if o := p.Offsets(); res.LSO > res.HW || o.Start > o.HW || o.HW > o.End {
					t.Errorf("%+v %+v", res, o)
				}
				if len(batches) > 0 {
					from = batches[len(batches)-1].Header().LastOffset() + 1
				}
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	readers.Go(func() {
		for {
			_, _ = p.DeleteRecords(p.Offsets().Start)
			err := errors.Join(p.Sync(), p.applyRetention(start), n.checkpointRecoveryPoints(),
				n.checkpointHighWatermarks())
			if err != nil {
				t.Error(err)
			}
			n.SetConfig("t", n.topic)
			select {
			case <-stop:
				return
			default:
			}
		}
	})
	running.Wait()
	close(stop)
	readers.Wait()
	n.close()
}

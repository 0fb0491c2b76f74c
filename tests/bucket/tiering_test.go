package bucket

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/bucket"
	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

// The special timestamps of ListOffsets.
const (
	earliest        = -2
	earliestLocal   = -4
	latestTiered    = -5
	earliestPending = -6
)

const recordBytes = 600_000

// A tieredLog is a topic with one partition, in which each record begins a segment.
type tieredLog struct {
	t       testing.TB
	brokers workload.Brokers
	name    string
	cl      *kgo.Client
	admin   *kadm.Client
}

func newTieredLog(t testing.TB, brokers ...string) *tieredLog {
	l := &tieredLog{t: t, brokers: brokers, name: fmt.Sprint("tiered-", time.Now().UnixNano())}
	l.cl = l.client()
	l.admin = kadm.NewClient(l.cl)
	_, err := l.admin.CreateTopic(t.Context(), 1, -1, map[string]*string{
		"remote.storage.enable": new("true"), "local.retention.bytes": new("1"),
		"segment.bytes": new("1048576"),
	}, l.name)
	must(t, err)
	return l
}

func (l *tieredLog) client(opts ...kgo.Opt) *kgo.Client {
	cl := l.brokers.NewClient(append(opts, kgo.DefaultProduceTopic(l.name),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	l.t.Cleanup(cl.Close)
	return cl
}

func (l *tieredLog) begin(id string) *kgo.Client {
	cl := l.client(kgo.TransactionalID(l.name+id), kgo.TransactionTimeout(5*timeout))
	must(l.t, cl.BeginTransaction())
	return cl
}

func (l *tieredLog) write(cl *kgo.Client, key string) {
	r := &kgo.Record{Key: []byte(key), Value: make([]byte, recordBytes)}
	must(l.t, cl.ProduceSync(l.t.Context(), r).FirstErr())
}

func (l *tieredLog) offset(timestamp int64) int64 {
	listed, _ := l.admin.ListOffsetsAfterMilli(l.t.Context(), timestamp, l.name)
	if o, ok := listed.Lookup(l.name, 0); ok && o.Err == nil {
		return o.Offset
	}
	return -100
}

func (l *tieredLog) awaitOffset(timestamp, want int64) {
	l.t.Helper()
	testenv.Eventually(l.t, timeout, func() error {
		if got := l.offset(timestamp); got != want {
			return fmt.Errorf("the offset of %d is %d, want %d", timestamp, got, want)
		}
		return nil
	})
}

// wantKeys reads until the last one.
func (l *tieredLog) wantKeys(want string, opts ...kgo.Opt) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), timeout)
	defer cancel()
	cl := l.client(append(opts, kgo.ConsumeTopics(l.name))...)
	got := ""
	for !strings.Contains(got, want[len(want)-1:]) && ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got += string(r.Key) })
	}
	if got != want {
		l.t.Fatalf("read %q, want %q", got, want)
	}
}

func (l *tieredLog) alter(settings ...string) error {
	var changes []kadm.AlterConfig
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}
	responses, err := l.admin.AlterTopicConfigs(l.t.Context(), changes, l.name)
	must(l.t, err)
	if r := responses[0]; r.Err != nil {
		return fmt.Errorf("%w: %s", r.Err, r.ErrMessage)
	}
	return nil
}

func (l *tieredLog) assign(replicas ...int32) {
	var to kadm.AlterPartitionAssignmentsReq
	to.Assign(l.name, 0, replicas)
	_, err := l.admin.AlterPartitionAssignments(l.t.Context(), to)
	must(l.t, err)
}

func (l *tieredLog) trim(offset int64) {
	var start kadm.Offsets
	start.AddOffset(l.name, 0, offset, -1)
	deleted, err := l.admin.DeleteRecords(l.t.Context(), start)
	must(l.t, errors.Join(err, deleted.Error()))
}

// fill writes a and c in a transaction that aborts, b in one that commits, and then d to f. Only
// the segment of f, at offset 7, stays local.
func (l *tieredLog) fill() (e *kgo.Record) {
	aborted := l.begin("aborted")
	committed := l.begin("committed")
	l.write(aborted, "a")
	l.write(committed, "b")
	l.write(aborted, "c")
	must(l.t, aborted.EndTransaction(l.t.Context(), kgo.TryAbort))
	l.awaitOffset(latestTiered, 0) // the open transaction holds back its segment
	l.write(l.cl, "d")
	must(l.t, committed.EndTransaction(l.t.Context(), kgo.TryCommit))
	l.awaitOffset(-1, 6)
	later := time.Now().Add(time.Second) // than the marker
	e = &kgo.Record{Key: []byte("e"), Value: make([]byte, recordBytes), Timestamp: later}
	must(l.t, l.cl.ProduceSync(l.t.Context(), e).FirstErr())
	l.write(l.cl, "f")
	l.awaitOffset(earliestLocal, 7)
	return e
}

func TestKafkasAnswers(t *testing.T) {
	brokers := []string{brokertest.External()}
	if brokers[0] == "" {
		brokers = startSite(t, 1).Addrs()
	}
	l := newTieredLog(t, brokers...)
	l.awaitOffset(latestTiered, -1)
	l.awaitOffset(earliestPending, -1)
	e := l.fill()
	l.awaitOffset(earliest, 0)
	l.awaitOffset(latestTiered, 6)
	l.awaitOffset(earliestPending, 7)
	l.awaitOffset(e.Timestamp.UnixMilli(), 6)
	l.wantKeys("abcdef", kgo.FetchIsolationLevel(kgo.ReadUncommitted()))
	l.wantKeys("bdef")
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: l.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
			{Name: "share.isolation.level", Value: new("read_committed")},
		},
	}}
	_, err := req.RequestWith(t.Context(), l.cl)
	must(t, err)
	l.wantKeys("bdef", kgo.ShareGroup(l.name))

	l.trim(2)
	l.awaitOffset(earliest, 2)
	l.wantKeys("def")
	for setting, want := range map[string]string{
		"cleanup.policy=compact":         "only supports topics with cleanup.policy=delete",
		"local.retention.ms=99999999999": "Value must not be more than retention.ms property value",
		"remote.storage.enable=false":    "It is invalid to disable remote storage without",
	} {
		if err := l.alter(setting); !errors.Is(err, kerr.InvalidConfig) ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", setting, err)
		}
	}
	must(t, l.alter("remote.storage.enable=false", "remote.log.delete.on.disable=true"))
	l.awaitOffset(earliest, 7)
	l.wantKeys("f")
}

func TestNewReplicaCopiesOnlyTheTail(t *testing.T) {
	s := startSite(t, 3)
	l := newTieredLog(t, s.Addrs()...)
	l.fill()
	s.await("topic describe "+l.name, 0, "Tiered: 2.9 MiB in the bucket")
	n := s.Node(3)
	n.Kill()
	n.Wipe()
	s.await("cluster replace 3 --yes", 0)
	n.Restart()
	s.await("kafka-topics --describe --topic "+l.name, 0, `Isr: \d,\d,\d`)
	for _, id := range []int32{3, 1} { // a replaced replica, and then a moved one
		l.assign(id)
		s.await("kafka-topics --describe --topic "+l.name, 0,
			fmt.Sprintf(`Leader: %d\s+Replicas: %[1]d\s`, id))
		files, _ := filepath.Glob(filepath.Join(s.Node(id).Dir(), l.name+"-0", "*.log"))
		if len(files) != 1 || !strings.HasSuffix(files[0], "07.log") {
			t.Errorf("node %d has %v", id, files)
		}
		l.wantKeys("bdef")
	}
}

func TestUncleanLeaderContinuesAfterTheTier(t *testing.T) {
	s := startSite(t, 3)
	l := newTieredLog(t, s.Addrs()...)
	must(t, l.alter("unclean.leader.election.enable=true", "min.insync.replicas=1"))
	describe := "kafka-topics --describe --topic " + l.name
	l.assign(2, 3)
	s.await(describe, 0, `Replicas: 2,3\s`)
	s.Node(3).Stop()
	s.await(describe, 0, `Isr: 2\s`)
	for _, key := range "abc" {
		l.write(l.cl, string(key))
	}
	l.awaitOffset(latestTiered, 1)
	s.Node(2).Kill()
	s.Node(3).Restart()
	s.Node(3).WaitLog("the new leader lacks tiered records")
	l.write(l.client(), "d")
	l.wantKeys("abd")
}

// The log is larger than the budget, and nothing else removes its segments.
func TestBudgetRemovesOnlyCopiedSegments(t *testing.T) {
	const keys = "abcdefghijklmnopqrstuvwxyz0123456789"
	dir := filepath.Join(t.TempDir(), "bucket")
	s := newSite(t, 1, "file:"+dir, "log.disk.budget=16MiB", "log.disk.budget.min.age.ms=0")
	s.Start()
	s.Nodes[0].AllowErrors()
	l := newTieredLog(t, s.Addrs()...)
	must(t, l.alter("local.retention.bytes=-2"))
	for _, key := range keys {
		r := &kgo.Record{Key: []byte{byte(key)}, Value: make([]byte, recordBytes)}
		l.cl.Produce(t.Context(), r, nil)
	}
	s.awaitPositive("oncelog_disk_budget_refused_batches_total")
	s.awaitPositive("oncelog_tiered_waiting_seconds")
	l.awaitOffset(earliestLocal, 0)
	must(t, os.Mkdir(dir, 0o700))
	l.awaitOffset(-1, int64(len(keys)))
	s.Nodes[0].WaitLog("disk budget removed a segment that is tiered")
	l.wantKeys(keys)
}

func TestRestoreLeavesTheTierInTheBucket(t *testing.T) {
	old := startSite(t, 1)
	l := newTieredLog(t, old.Addrs()...)
	l.fill()
	old.run("backup now", 0)
	old.Kill()
	s := newSite(t, 1, old.url, "backup.retention.ms=200")
	before := keys(t, old.url, bucket.ExtPiece)
	s.run("restore", 0, `Downloaded 58\d.* KiB; 2.9 MiB stay tiered`)
	s.Start()
	l.brokers = s.Addrs()
	l.admin = kadm.NewClient(l.client())
	l.write(l.client(), "g")
	l.awaitOffset(earliestLocal, 8)
	l.wantKeys("bdefg")
	s.run("topic delete --yes "+l.name, 0)
	testenv.Eventually(t, timeout, func() error { // it deletes its own objects, and no others
		if now := keys(t, s.url, bucket.ExtPiece); !slices.Equal(now, before) {
			return fmt.Errorf("the bucket has %v, want %v", now, before)
		}
		return nil
	})
}

func TestRestoredNodeWaitsForItsMount(t *testing.T) {
	dir := t.TempDir()
	old := newSite(t, 1, "file:"+dir)
	old.Start()
	l := newTieredLog(t, old.Addrs()...)
	l.fill()
	old.run("backup now", 0)
	old.Kill()
	s := newSite(t, 1, old.url)
	homes, _ := filepath.Glob(dir + "/*")
	s.run("restore", 0)
	must(t, errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)))
	s.Start()
	s.await("backup", 1, "cannot use the bucket: .*mount it")
	must(t, errors.Join(os.Remove(dir), os.Rename(dir+".away", dir)))
	l.brokers = s.Addrs()
	l.wantKeys("bdef")
	s.await("backup now", 0)

	s.Stop()
	must(t, os.RemoveAll(homes[0]))
	s.Start()
	s.Nodes[0].AllowErrors()
	s.run("backup verify", 1, "an object is missing", "topic trim")
	l.cl = l.client()
	l.admin = kadm.NewClient(l.cl)
	l.awaitStorageError()
	s.awaitPositive("oncelog_bucket_damaged_objects")
}

func TestTopicThatWasCompacted(t *testing.T) {
	s := startSite(t, 1, "log.cleaner.backoff.ms=50")
	s.run("kafka-topics --create --topic state --config cleanup.policy=compact "+
		"--config segment.bytes=1048576 --config min.cleanable.dirty.ratio=0", 0)
	l := &tieredLog{t: t, brokers: s.Addrs(), name: "state"}
	l.cl = l.client()
	l.admin = kadm.NewClient(l.cl)
	for _, key := range "abcd" { // each segment loses its last batch
		l.write(l.cl, string(key))
		must(t, l.cl.ProduceSync(t.Context(), kgo.KeyStringRecord("x", "")).FirstErr())
	}
	l.write(l.cl, "e")
	s.await("consume state --json", 0, `^(.*\n){6}$`)
	must(t, l.alter("cleanup.policy=delete", "remote.storage.enable=true",
		"local.retention.bytes=1"))
	l.awaitOffset(earliestLocal, 8)
	l.wantKeys("abcdxe")
	s.run("backup now", 0)
	s.run("backup verify", 0)
}

func (l *tieredLog) fetch(offset int64, minBytes int32) (bytes int, _ error) {
	topics, err := l.admin.ListTopics(l.t.Context(), l.name)
	must(l.t, err)
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset = offset
	p.PartitionMaxBytes = 1 << 20
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes = minBytes
	req.Topics = []kmsg.FetchRequestTopic{
		{TopicID: topics[l.name].ID, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}
	resp, err := req.RequestWith(l.t.Context(), l.cl.Broker(1))
	if err != nil {
		return 0, err
	}
	got := resp.Topics[0].Partitions[0]
	return len(got.RecordBatches), kerr.ErrorForCode(got.ErrorCode)
}

func (l *tieredLog) awaitStorageError() {
	testenv.Eventually(l.t, timeout, func() error {
		if n, err := l.fetch(0, 1); n > 0 || err != kerr.KafkaStorageError {
			return fmt.Errorf("%d bytes from a damaged tier: %v", n, err)
		}
		return nil
	})
}

func TestTierIsAwayAndThenDamaged(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(dir, 0o700))
	s := newSite(t, 1, "file:"+dir)
	s.Start()
	s.Nodes[0].AllowErrors()
	l := newTieredLog(t, s.Addrs()...)
	l.fill()

	must(t, os.Rename(dir, dir+".away"))
	l.write(l.cl, "g")
	if n, err := l.fetch(0, 1); n != 0 || err != nil {
		t.Errorf("%d bytes from an absent tier: %v", n, err)
	}
	s.await("backup", 1, "cannot copy segments")
	if _, err := l.fetch(0, 0); err != kerr.OffsetNotAvailable {
		t.Errorf("a fetch that does not wait would take it for a gap: %v", err)
	}
	if n, err := l.fetch(7, 1); n == 0 || err != nil {
		t.Errorf("a segment that is not copied is gone: %v", err)
	}
	must(t, os.Rename(dir+".away", dir))
	l.awaitOffset(earliestLocal, 8)
	l.wantKeys("bdefg")

	flip := func(name string) error {
		data, err := os.ReadFile(name)
		must(t, err)
		data[recordBytes/2]++
		return os.WriteFile(name, data, 0o600)
	}
	for _, c := range []struct {
		damage func(name string) error
		want   string
	}{{flip, `\S+\.log is corrupt`}, {os.Remove, `an object is missing: \S+\.log`}} {
		for _, key := range keys(t, s.url, bucket.ExtPiece) {
			must(t, c.damage(filepath.Join(dir, key)))
		}
		s.Stop() // it has them in memory
		s.Start()
		s.Nodes[0].AllowErrors()
		l.awaitStorageError()
		s.Nodes[0].WaitLog(regexp.MustCompile(c.want).FindString(s.run("backup", 1, c.want)))
	}
}

// Opening a named pipe blocks like a file server that is away.
func TestDirectoryThatHangs(t *testing.T) {
	dir := t.TempDir()
	s := newSite(t, 1, "file:"+dir)
	s.Start()
	l := newTieredLog(t, s.Addrs()...)
	l.fill()
	for _, key := range keys(t, s.url, bucket.ExtPiece) {
		// The rename leaves no moment at which the node's own check would miss the object.
		pipe := filepath.Join(t.TempDir(), "pipe")
		must(t, syscall.Mkfifo(pipe, 0o600))
		must(t, os.Rename(pipe, filepath.Join(dir, key)))
	}
	if n, err := l.fetch(0, 1); n != 0 || err != nil {
		t.Errorf("%d bytes from a tier that hangs: %v", n, err)
	}
	if n, err := l.fetch(7, 1); n == 0 || err != nil {
		t.Errorf("a local read has waited for the tier: %v", err)
	}
	cl := l.begin("later")
	l.write(cl, "g")
	must(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
	s.Stop()
}

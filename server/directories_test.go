package server

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
)

// twoDirs configures two log directories and a separate metadata directory.
func twoDirs(t *testing.T, base string) Options {
	t.Helper()
	return Options{
		Config: testConfig(t, filepath.Join(base, "a")+","+filepath.Join(base, "b"),
			"metadata.log.dir="+filepath.Join(base, "meta")),
	}
}

// logDirs formats DescribeLogDirs as "a: t-0 t-1; b!ERROR:", with future replicas in parentheses.
func (c *client) logDirs() string {
	c.t.Helper()
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Version = 4
	var dirs []string
	for _, d := range do(c, req).Dirs {
		dir := filepath.Base(d.Dir)
		if d.ErrorCode != 0 {
			dir += fmt.Sprint("!", codeName(d.ErrorCode))
		}
		dir += ":"
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				name := fmt.Sprintf("%s-%d", t.Topic, p.Partition)
				if p.IsFuture {
					name = "(" + name + ")"
				}
				dir += " " + name
			}
		}
		if (d.ErrorCode == 0) != (d.TotalBytes > 0) {
			c.t.Errorf("%s has %d bytes", dir, d.TotalBytes)
		}
		dirs = append(dirs, dir)
	}
	return strings.Join(dirs, "; ")
}

// leaders formats each partition as "index=leader/epoch isr [...] offline [...]!error".
func (c *client) leaders(topic string) string {
	c.t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 9
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	var all []string
	for _, p := range do(c, req).Topics[0].Partitions {
		one := fmt.Sprintf("%d=%d/%d isr %v offline %v",
			p.Partition, p.Leader, p.LeaderEpoch, p.ISR, p.OfflineReplicas)
		if p.ErrorCode != 0 {
			one += fmt.Sprint("!", codeName(p.ErrorCode))
		}
		all = append(all, one)
	}
	return strings.Join(all, "; ")
}

func (c *client) produceCode(topic string, partition int32) int16 {
	c.t.Helper()
	return do(c, produceRequest(11, topic, partition, -1,
		batch(c.t, 1, 10))).Topics[0].Partitions[0].ErrorCode
}

func (c *client) moveTo(dir, topic string, partitions ...int32) (codes []int16) {
	c.t.Helper()
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	req.Version = 2
	req.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{
		{
			Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{
				{Topic: topic, Partitions: partitions},
			},
		},
	}
	for _, p := range do(c, req).Topics[0].Partitions {
		codes = append(codes, p.ErrorCode)
	}
	return codes
}

// eventually polls until get returns want.
func eventually(t *testing.T, want string, get func() string) {
	t.Helper()
	var got string
	if !testenv.Poll(waitTimeout, func() bool {
		got = get()
		return got == want
	}) {
		t.Fatalf("got %s\nwant %s", got, want)
	}
}

// Partitions are spread over the directories, move with their records, and stay after a restart.
func TestSeveralLogDirs(t *testing.T) {
	base := t.TempDir()
	s, stop := startStoppable(t, twoDirs(t, base))
	c := dial(t, s)
	c.createTopic("t", 4)
	if got := c.logDirs(); got != "a: t-0 t-2; b: t-1 t-3" {
		t.Fatal(got)
	}
	for i := range int32(4) {
		c.produce("t", i, batch(t, 3, 100))
	}
	a := filepath.Join(base, "a")
	b := filepath.Join(base, "b")
	noDir := kerr.LogDirNotFound.Code
	unknown := kerr.UnknownTopicOrPartition.Code
	for _, row := range []struct {
		dir, topic string
		partition  int32
		want       int16
	}{
		{"/nowhere", "t", 0, noDir}, {b + "/", "t", 0, noDir}, {b, "nope", 0, unknown},
		{b, "t", 9, unknown},
		{a, "t", 0, 0}, {b, "t", 1, 0},
	} {
		if got := c.moveTo(row.dir, row.topic, row.partition); got[0] != row.want {
			t.Errorf("%+v: %v", row, got)
		}
	}
	if got := c.moveTo(b, "t", 0, 2); fmt.Sprint(got) != "[0 0]" {
		t.Fatal(got)
	}
	eventually(t, "a:; b: t-0 t-1 t-2 t-3", c.logDirs)
	eventually(t, "0", func() string { return codeNames(c.produceCode("t", 0)) })
	if got := s.replicas.Get("t", 0).Offsets().End; got != 4 {
		t.Errorf("t-0 ends at %d", got)
	}
	c.moveTo(a, "t", 3)
	eventually(t, "a: t-3; b: t-0 t-1 t-2", c.logDirs)
	eventually(t, "true", func() string {
		return fmt.Sprint(
			s.node.Image().Topic("t").Partitions[3].Directory(1) == s.replicas.IDs()[0])
	})
	c.createTopic("u", 3) // placed in the emptiest directory
	if got := c.logDirs(); got != "a: t-3 u-0 u-1 u-2; b: t-0 t-1 t-2" {
		t.Error(got)
	}
	stop()
	s, _ = startStoppable(t, twoDirs(t, base))
	c = dial(t, s)
	if got := c.logDirs(); got != "a: t-3 u-0 u-1 u-2; b: t-0 t-1 t-2" {
		t.Errorf("after a restart: %s", got)
	}
	for i, want := range []int64{4, 3, 3, 3} {
		if got := c.produce("t", int32(i), batch(t, 1, 10)); got != want {
			t.Errorf("t-%d continues at offset %d", i, got)
		}
	}
}

func TestCordonedLogDir(t *testing.T) {
	base := t.TempDir()
	s, _ := startStoppable(t, twoDirs(t, base))
	c := dial(t, s)
	a := filepath.Join(base, "a")
	equal(t, "cordon", c.alter(brokerResource, "1", "cordoned.log.dirs="+a), "0 null")
	c.createTopic("t", 2)
	equal(t, "flags", fmt.Sprint(c.cordons()), "[true false]")
	equal(t, "replicas", c.logDirs(), "a:; b: t-0 t-1")
	equal(t, "move", fmt.Sprint(codeName(c.moveTo(a, "t", 0)[0])), "INVALID_REPLICA_ASSIGNMENT")
	equal(t, "lift", c.alter(brokerResource, "1", "!cordoned.log.dirs"), "0 null")
	c.createTopic("u", 1)
	equal(t, "replicas", c.logDirs(), "a: u-0; b: t-0 t-1")
}

// A coordinator's partition moves with its groups and transactions.
func TestCoordinatorsMove(t *testing.T) {
	base := t.TempDir()
	s, _ := startStoppable(t, twoDirs(t, base))
	c := dial(t, s)
	c.createTopic("t", 1)
	id, epoch := c.initProducer("tx")
	c.findCoordinator()
	for _, dir := range []string{"a", "b", "a"} {
		for _, topic := range []string{offsetsTopic, transactionsTopic} {
			if got := c.moveTo(filepath.Join(base, dir), topic, 0, 1); fmt.Sprint(got) != "[0 0]" {
				t.Fatalf("%s: %v", topic, got)
			}
		}
		other := map[string]string{"a": "b", "b": "a"}[dir]
		eventually(t, "true", func() string {
			return fmt.Sprint(
				!strings.Contains(
					strings.Split(c.logDirs(), "; ")[strings.IndexByte("ab", other[0])], "__"))
		})
	}
	eventually(t, "true", func() string {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.Version = 4
		req.TransactionalID = new("tx")
		req.TransactionTimeoutMillis = 60000
		resp := do(c, req)
		return fmt.Sprint(resp.ErrorCode == 0 && resp.ProducerID == id &&
			resp.ProducerEpoch > epoch)
	})
}

// The responses match Apache Kafka when a directory is missing at startup and later returns.
func TestLogDirMissingAtStartup(t *testing.T) {
	base := t.TempDir()
	s, stop := startStoppable(t, twoDirs(t, base))
	c := dial(t, s)
	c.createTopic("t", 2)
	c.produce("t", 0, batch(t, 1, 10))
	c.produce("t", 1, batch(t, 1, 10))
	stop()
	a := filepath.Join(base, "a")
	b := filepath.Join(base, "b")
	if err := os.Rename(b, b+".kept"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(b, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	s, stop = startStoppable(t, twoDirs(t, base))
	c = dial(t, s)
	equal(t, "leaders", c.leaders("t"),
		"0=1/2 isr [1] offline []; 1=-1/1 isr [] offline [1]!LEADER_NOT_AVAILABLE")
	if got := c.logDirs(); got != "a: t-0; b!KAFKA_STORAGE_ERROR:" {
		t.Error(got)
	}
	equal(t, "Produce", codeNames(c.produceCode("t", 0), c.produceCode("t", 1)),
		"0 NOT_LEADER_FOR_PARTITION")
	fetched := do(c, fetchRequest(11, "t", 0, 1)).Topics[0].Partitions[0]
	if fetched.ErrorCode != kerr.NotLeaderForPartition.Code || fetched.HighWatermark != -1 {
		t.Errorf("%+v", fetched)
	}
	equal(t, "moves to a", codeNames(c.moveTo(a, "t", 0, 1)...), "0 REPLICA_NOT_AVAILABLE")
	equal(t, "moves to b", codeNames(c.moveTo(b, "t", 0, 1)...),
		"KAFKA_STORAGE_ERROR KAFKA_STORAGE_ERROR")
	parts := kmsg.NewPtrDescribeTopicPartitionsRequest()
	parts.ResponsePartitionLimit = 10
	parts.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "t"}}
	p := do(c, parts).Topics[0].Partitions[1]
	if p.LeaderID != -1 || len(p.ISR) > 0 ||
		fmt.Sprint(p.EligibleLeaderReplicas, p.OfflineReplicas) != "[1] [1]" {
		t.Errorf("%+v", p)
	}
	c.createTopic("u", 2)
	if got := c.logDirs(); got != "a: t-0 u-0 u-1; b!KAFKA_STORAGE_ERROR:" {
		t.Error(got)
	}
	stop()
	if err := os.Remove(b); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(b+".kept", b); err != nil {
		t.Fatal(err)
	}
	s, _ = startStoppable(t, twoDirs(t, base))
	c = dial(t, s)
	if got := c.leaders("t"); got != "0=1/4 isr [1] offline []; 1=1/2 isr [1] offline []" {
		t.Error(got)
	}
	if got := c.produce("t", 1, batch(t, 1, 10)); got != 1 {
		t.Errorf("the directory lost its records: offset %d", got)
	}
}

// A failed directory takes only its own partitions offline.
func TestOneLogDirFails(t *testing.T) {
	base := t.TempDir()
	var bad atomic.Bool
	b := filepath.Join(base, "b")
	o := twoDirs(t, base)
	o.FS = vfs.Inject(vfs.OS, func(op vfs.Op) error {
		if bad.Load() && strings.HasPrefix(op.Name, b) {
			return syscall.EIO
		}
		return nil
	})
	s, stop := startStoppable(t, o)
	c := dial(t, s)
	c.createTopic("t", 4)
	for i := range int32(4) {
		c.produce("t", i, batch(t, 1, 10))
	}
	bad.Store(true)
	if got := c.produceCode("t", 1); got != kerr.KafkaStorageError.Code {
		t.Errorf("produced to a directory that fails: %d", got)
	}
	eventually(t, "0=1/0 isr [1] offline []; 1=-1/1 isr [] offline [1]!LEADER_NOT_AVAILABLE; "+
		"2=1/0 isr [1] offline []; 3=-1/1 isr [] offline [1]!LEADER_NOT_AVAILABLE",
		func() string { return c.leaders("t") })
	if got := c.logDirs(); got != "a: t-0 t-2; b!KAFKA_STORAGE_ERROR:" {
		t.Error(got)
	}
	equal(t, "response",
		codeNames(c.produceCode("t", 0), c.produceCode("t", 2),
			c.produceCode("t", 3)), "0 0 KAFKA_STORAGE_ERROR")
	stop()
	bad.Store(false)
	s, _ = startStoppable(t, twoDirs(t, base))
	c = dial(t, s)
	for i, want := range []int64{2, 1, 2, 1} {
		if got := c.produce("t", int32(i), batch(t, 1, 10)); got != want {
			t.Errorf("t-%d continues at offset %d", i, got)
		}
	}
}

// The server fails with its last directory. Acknowledged records survive a restart.
func TestTheOnlyLogDirFails(t *testing.T) {
	base := t.TempDir()
	var bad atomic.Bool
	o := Options{
		Config: testConfig(t, filepath.Join(base, "a"),
			"metadata.log.dir="+filepath.Join(base, "meta")),
	}
	o.FS = vfs.Inject(vfs.OS, func(op vfs.Op) error {
		if bad.Load() {
			return syscall.EIO
		}
		return nil
	})
	s, stop := startStoppable(t, o)
	c := dial(t, s)
	c.createTopic("t", 1)
	c.produce("t", 0, batch(t, 1, 10))
	bad.Store(true)
	if got := c.produceCode("t", 0); got != kerr.KafkaStorageError.Code {
		t.Errorf("produced to a directory that fails: %d", got)
	}
	if err := <-s.Failed(); !strings.Contains(err.Error(), "all log directories have failed") {
		t.Error(err)
	}
	stop()
	bad.Store(false)
	s, _ = startStoppable(t, o)
	if got := dial(t, s).produce("t", 0, batch(t, 1, 10)); got != 1 {
		t.Errorf("acknowledged records were lost: offset %d", got)
	}
}

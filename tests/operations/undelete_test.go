package operations

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

const keepsDeleted = "deleted.topic.retention.ms=3600000"

func keptReplicas(t *testing.T, n *brokertest.Node) []string {
	t.Helper()
	dirs, err := filepath.Glob(filepath.Join(n.Dir(), ".deleted", "*"))
	must(t, err)
	return dirs
}

func TestUndeleteSurvivesFailures(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t, keepsDeleted)
	o.run("topic set orders retention.ms=2d", 0)
	o.run("kafka-consumer-groups --group billing --topic orders --reset-offsets --to-offset 2 "+
		"--execute", 0)
	producer := workload.Brokers(c.Addrs()).NewClient(kgo.TransactionalID("shop"),
		kgo.DefaultProduceTopic("orders"))
	defer producer.Close()
	must(t, producer.BeginTransaction())
	must(t, producer.ProduceSync(t.Context(), kgo.StringRecord("committed-late")).FirstErr())

	// Node 3 misses the deletion, and node 1 the undelete.
	c.Node(3).Kill()
	o = &operator{t: t, lines: o.lines, args: connect(t, c.Node(2).Addr()).args}
	o.await("topic delete orders", 0, `"oncelog topic undelete orders" brings it back`)
	must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	c.Node(3).Restart()
	o.awaitHealthy()
	c.Kill()
	c.Start()
	o.awaitHealthy()
	o.run("topic list", 0, "There are no topics")
	o.run("topic list --deleted", 0, `orders +\S+ +3 +\d.* KiB|orders +\S+ +3 +\d+ B`)
	if page := get(t, c.Node(3).URL()+"/metrics"); !strings.Contains(page,
		"\noncelog_deleted_topics 1\n") {
		t.Errorf("the metrics lack the deleted topic:\n%s", page)
	}
	c.Node(1).Stop()
	o.await("topic undelete orders", 0, "Undeleted the topic orders, with 3 partitions")
	o.await("consume orders", 0, "committed-late")
	o.await("kafka-consumer-groups --group billing --describe", 0, `orders +0 +2 `)
	o.run("kafka-topics --describe --topic orders", 0, "retention.ms=172800000")
	c.Node(1).Restart()
	o.awaitHealthy()
	o.produce()
	got := o.run("consume orders", 0)
	if n := strings.Count(got, "record-"); n != len(o.lines) {
		t.Errorf("the topic has %d records, want %d", n, len(o.lines))
	}
	o.run("cluster verify", 0)

	// A node that misses the purge erases its copy when it returns.
	o.run("topic delete orders", 0)
	o.run("topic list --deleted", 0, "orders")
	c.Node(1).Stop()
	o.await("topic purge orders", 1, "Purged the topic orders", "node 1 may still have files")
	if kept := keptReplicas(t, c.Node(2)); kept != nil {
		t.Errorf("node 2 still has %v", kept)
	}
	if kept := keptReplicas(t, c.Node(1)); len(kept) != 3 {
		t.Errorf("the stopped node has %v", kept)
	}
	c.Node(1).Restart()
	testenv.WaitFor(t, timeout, "node 1 erases its copy",
		func() bool { return keptReplicas(t, c.Node(1)) == nil })
}

func TestUndeleteNamesWhatIsGone(t *testing.T) {
	takeTurn(t)
	c, o := startCluster(t, keepsDeleted)
	o.run("kafka-topics --create --topic single --replica-assignment 1,2,3", 0)
	for _, partition := range []string{"0", "1", "2"} {
		_, err := o.try("produce single --partition "+partition, "kept-"+partition+"\n", 0)
		must(t, err)
	}
	o.run("topic delete single", 0)
	o.run("topic list --deleted", 0, "single")
	c.Node(3).Stop()
	o = connect(t, c.Node(1).Addr())
	o.await("topic undelete single", 1, "Partition 2: all its records are missing: .* node 3",
		"nothing has changed")
	c.Node(3).Restart()
	o.await("topic undelete single --dry-run", 0, "This would undelete")
	must(t, os.RemoveAll(keptReplicas(t, c.Node(2))[0]))
	c.Node(2).Stop()
	c.Node(2).Restart()
	o.awaitHealthy()
	o.run("topic list --deleted", 0, "1 partition incomplete")
	o.run("topic undelete single", 1, "Partition 1: all its records are missing: .* node 2")
	o.run("topic undelete single --partial", 0, "Partition 1: all", "Undeleted")
	o.await("consume single", 0, "kept-0", "kept-2")
}

// The node restarts for the cluster's settings right after it has registered as an old copy.
func TestUndeleteDoubtsAnOldCopyAfterAnotherStart(t *testing.T) {
	takeTurn(t)
	f := startFleet(t, 3)
	f.await("config set "+keepsDeleted, 0)
	f.run("topic create orders -p 3 -r 1 balancer.min.replication.factor=1", 0)
	f.awaitHealthy()
	m := f.machines[2]
	write := func() {
		for _, partition := range []string{"0", "1", "2"} {
			_, err := f.try("produce orders --partition "+partition, "paid\n", 0)
			must(t, err)
		}
	}
	write()
	m.broker.stop()
	old := filepath.Join(t.TempDir(), "snapshot")
	must(t, exec.Command("cp", "-a", m.data, old).Run())
	m.start("serve")
	f.awaitHealthy()
	write()
	f.run("topic delete orders", 0)
	m.broker.stop()
	m.putBack(old)
	f.await("config set num.partitions=4", 0)
	m.start("serve")
	f.awaitHealthy()
	f.run("topic undelete orders", 1, "records from offset 1 on may be missing")
}

// startWithDeletedTopic returns a node that has deleted orders, and the directory of its metadata.
func startWithDeletedTopic(t *testing.T) (m *machine, metadata string) {
	takeTurn(t)
	metadata = filepath.Join(t.TempDir(), "metadata")
	m = newMachine(t, "node.id=1", keepsDeleted, "metadata.log.dir="+metadata)
	m.start()
	m.run("topic create orders -p 2", 0)
	_, err := m.try("produce orders --partition 0", "early\n", 0)
	must(t, err)
	m.run("topic delete orders", 0)
	m.broker.stop()
	return m, metadata
}

// wantStray checks that the running node has a record in a stray directory.
func (m *machine) wantStray(pattern, value string) {
	m.t.Helper()
	logs, err := filepath.Glob(filepath.Join(m.data, pattern+".*-stray", "*.log"))
	must(m.t, err)
	if len(logs) != 1 || !strings.Contains(readFile(m.t, logs[0]), value) {
		m.t.Errorf("%s is not in %q", value, logs)
	}
}

func TestOlderMetadataPurgesNoUndeletedTopic(t *testing.T) {
	m, metadata := startWithDeletedTopic(t)
	old := filepath.Join(t.TempDir(), "snapshot")
	must(t, exec.Command("cp", "-a", metadata, old).Run())
	m.start()
	m.run("topic undelete orders", 0)
	_, err := m.try("produce orders --partition 1", "later\n", 0)
	must(t, err)
	m.broker.stop()
	must(t, os.RemoveAll(metadata))
	must(t, os.Rename(old, metadata))
	m.start()
	m.broker.awaitLine("marking it as stray")
	m.run("topic purge orders", 0)
	m.wantStray("orders-0", "early")
	m.wantStray("orders-1", "later")
}

func TestRepairKeepsTheRecordsOfADeletedTopic(t *testing.T) {
	m, metadata := startWithDeletedTopic(t)
	must(t, os.RemoveAll(metadata))
	m.run("repair --dry-run", 0, "orders-0 belongs to a deleted topic")
	m.run("repair", 0, "orders-0 belongs to a deleted topic")
	m.start()
	m.wantStray("orders-0", "early")
}

// A commit with a retention time is stored without a topic id, as are those of old Kafka releases.
func TestUndeleteKeepsAnOffsetWithoutATopicID(t *testing.T) {
	takeTurn(t)
	m := newMachine(t, "node.id=1", keepsDeleted, "offsets.topic.num.partitions=1")
	m.start()
	m.run("topic create orders -p 1", 0)
	m.commitFor(time.Hour)
	m.broker.stop()
	m.start()
	const describe = "kafka-consumer-groups --group billing --describe"
	tool := connect(t, m.addr)
	tool.await(describe, 0, `orders +0 +7 `)
	m.run("topic delete orders", 0)
	m.run("topic undelete orders --as renamed", 0)
	tool.await(describe, 0, `renamed +0 +7 `)
}

func TestPartialUndeleteServesThePartitionOfADamagedCopy(t *testing.T) {
	m, _ := startWithDeletedTopic(t)
	logs, err := filepath.Glob(filepath.Join(m.data, ".deleted", "orders-0.*", "*.log"))
	must(t, err)
	must(t, os.WriteFile(logs[0], []byte("early"), 0o600))
	m.start()
	m.run("topic undelete orders --partial", 0, "Partition 0: all its records are missing")
	_, err = m.try("produce orders --partition 0", "later\n", 0)
	must(t, err)
	m.wantStray("orders-0", "early")
}

// commitFor gives the group billing the offset 7 of orders, with a retention of its own.
func (m *machine) commitFor(retention time.Duration) {
	t := m.t
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.OffsetCommit.Int16(), 4)
	cl := workload.Brokers{m.addr}.NewClient(kgo.MaxVersions(versions))
	defer cl.Close()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = "billing"
	req.RetentionTimeMillis = retention.Milliseconds()
	req.Topics = []kmsg.OffsetCommitRequestTopic{
		{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 7}}},
	}
	resp, err := req.RequestWith(t.Context(), cl)
	must(t, err)
	must(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}

// No group can commit while its topic is deleted, or its cluster is gone.
func TestRetentionOfOffsetsBeginsAnew(t *testing.T) {
	for name, bringBack := range map[string]func(m *machine, url string) *machine{
		"undelete": func(m *machine, _ string) *machine {
			m.run("topic delete orders", 0)
			m.run("topic undelete orders", 0)
			m.broker.stop()
			return m
		},
		"restore": func(m *machine, url string) *machine {
			m.run("backup setup --interval 0 "+url, 0)
			restored := newMachine(m.t, "offsets.topic.num.partitions=1")
			restored.run("restore --no-bucket "+url, 0)
			return restored
		},
		"repair": func(m *machine, _ string) *machine {
			m.run("config set group.max.size=77", 0)
			m.broker.stop()
			must(m.t, os.RemoveAll(filepath.Join(m.data, "raft")))
			m.run("repair", 0)
			m.start()
			m.run("config get group.max.size", 0, "^77\n$")
			m.broker.stop()
			return m
		},
	} {
		t.Run(name, func(t *testing.T) {
			takeTurn(t)
			m := newMachine(t, "node.id=1", keepsDeleted, "offsets.topic.num.partitions=1")
			m.start()
			m.run("topic create orders -p 1", 0)
			m.commitFor(time.Millisecond)
			m = bringBack(m, "file:"+t.TempDir())
			// A group without offsets goes in the first sweep, which shows that it has run.
			m.start("--set", "offsets.retention.check.interval.ms=10")
			tool := connect(t, m.addr)
			tool.run("topic create other -p 1", 0)
			const idle = "kafka-consumer-groups --group idle --topic other "
			tool.await(idle+"--reset-offsets --to-latest --execute", 0)
			tool.await(idle+"--delete-offsets", 0)
			tool.await("kafka-consumer-groups --list", 0, "^billing\n$")
			tool.run("kafka-consumer-groups --group billing --describe", 0, `orders +0 +7 `)
		})
	}
}

func TestUndeleteRefusesRecordsThatRetentionWouldErase(t *testing.T) {
	m, _ := startWithDeletedTopic(t)
	m.start()
	m.run("config set log.retention.ms=1", 0)
	m.run("topic undelete orders", 1, "--keep-records")
	m.run("topic undelete orders --keep-records", 0, "Undeleted")
	m.run("topic describe orders", 0, `retention.ms +-1`)
	m.run("consume orders", 0, "^early\n$")
}

func TestClusterWithOnlyADeletedTopicIsNotNew(t *testing.T) {
	m, _ := startWithDeletedTopic(t)
	m.start()
	m.pipe("settings: {log.retention.ms: 2s}", "apply - --keep-records", 0, "left out")
}

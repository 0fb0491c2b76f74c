package reconcile

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/partition"
	"oncelog/protocol"
)

// A reconcileHarness runs a reconciler on a real controller and replicas, and records hook calls.
type reconcileHarness struct {
	reports atomic.Int32 // calls of ReplicaFailed

	t        *testing.T
	config   *config.Broker
	ctrl     *cluster.Controller
	replicas *partition.LogDirs
	r        *Reconciler
	calls    []string
	errorLog strings.Builder // read it after close
}

func newReconcileHarness(t *testing.T, fsys vfs.FS, raftDir string) *reconcileHarness {
	t.Helper()
	discard := slog.New(slog.DiscardHandler)
	c := &reconcileHarness{t: t}
	logger := slog.New(
		slog.NewTextHandler(&c.errorLog, &slog.HandlerOptions{Level: slog.LevelError}))
	cfg, _, err := config.Load(config.LoadOptions{
		Set: []string{"node.id=1", "listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=/data"},
	})
	if err != nil {
		t.Fatal(err)
	}
	c.config = cfg
	c.replicas, err = partition.OpenLogDirs(partition.Options{FS: fsys, NodeID: 1, Config: cfg,
		Logger: logger, ReplicaFailed: func(string, int32) { c.reports.Add(1) },
	}, []string{"/data"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c.ctrl, err = cluster.Open(cluster.Options{
		NodeID: 1, Dir: raftDir, Config: cfg, Logger: discard,
	})
	if err != nil {
		t.Fatal(err)
	}
	r := cluster.Registration{BrokerID: 1, ClusterID: "c"}
	r.Incarnation[0] = byte(c.ctrl.Image().Index)
	if _, err := c.ctrl.Register(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	note := func(format string, args ...any) {
		c.calls = append(c.calls, fmt.Sprintf(format, args...))
	}
	c.r = New(1, c.ctrl, c.replicas, Hooks{
		Load: func(topic string, index, epoch int32, _ *partition.Partition) {
			note("load %s-%d at %d", topic, index, epoch)
		},
		Unload: func(topic string, index, epoch int32) {
			note("unload %s-%d at %d", topic, index, epoch)
		},
		TopicsDeleted: func(names []string) { note("deleted %v", names) },
		SetConfig: func(clusterDefault, perBroker map[string]string) *config.Broker {
			note("config %v %v", clusterDefault, perBroker)
			return c.config.WithDynamic(clusterDefault, perBroker)
		},
		TopicConfig: func(name string) *config.Topic {
			return c.config.Topic(c.ctrl.Image().Config(kmsg.ConfigResourceTypeTopic, name))
		},
		Assign: func([]cluster.Placement) error { return nil },
	}, logger)
	c.r.Start()
	return c
}

func (c *reconcileHarness) close() {
	c.t.Helper()
	c.r.Stop()
	if err := c.ctrl.Close(); err != nil {
		c.t.Error(err)
	}
	if err := c.replicas.Close(); err != nil {
		c.t.Error(err)
	}
}

// state waits for the latest image to be applied. It returns the replicas and the new hook calls.
func (c *reconcileHarness) state() string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
	defer cancel()
	if err := c.r.Await(ctx, c.ctrl.Image().Index); err != nil {
		c.t.Fatal(err)
	}
	var lines []string
	for p := range c.replicas.All() {
		lines = append(lines,
			fmt.Sprintf("%s-%d at %d", p.Topic(), p.Index(), p.Offsets().LeaderEpoch))
	}
	slices.Sort(lines)
	notes := c.calls
	c.calls = nil
	return strings.Join(append(lines, notes...), "\n")
}

func (c *reconcileHarness) expect(want string) {
	c.t.Helper()
	if got := c.state(); got != strings.TrimSpace(want) {
		c.t.Errorf("state is\n%s\nwant\n%s", got, strings.TrimSpace(want))
	}
}

func (c *reconcileHarness) create(names ...string) {
	c.t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(4)
	req.TimeoutMillis = 1000
	for _, name := range names {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic = name
		t.NumPartitions = 2
		t.ReplicationFactor = 1
		req.Topics = append(req.Topics, t)
	}
	for _, t := range c.ctrl.CreateTopics(c.t.Context(), req).Topics {
		if t.ErrorCode != 0 {
			c.t.Fatal(t.Topic, t.ErrorCode)
		}
	}
}

func (c *reconcileHarness) delete(names ...string) {
	c.t.Helper()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.SetVersion(5)
	req.TimeoutMillis = 1000
	req.TopicNames = names
	for _, t := range c.ctrl.DeleteTopics(c.t.Context(), req).Topics {
		if t.ErrorCode != 0 {
			c.t.Fatal(*t.Topic, t.ErrorCode)
		}
	}
}

func (c *reconcileHarness) set(kind kmsg.ConfigResourceType, name, key, value string) {
	c.t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType = kind
	r.ResourceName = name
	k := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	k.Name = key
	k.Value = &value
	r.Configs = append(r.Configs, k)
	req.Resources = append(req.Resources, r)
	for _, r := range c.ctrl.IncrementalAlterConfigs(c.t.Context(), req).Resources {
		if r.ErrorCode != 0 {
			c.t.Fatal(r.ResourceName, *r.ErrorMessage)
		}
	}
}

// Replicas, coordinators and configs follow the metadata across restarts.
func TestReconcile(t *testing.T) {
	fsys := vfs.NewMem()
	dir := t.TempDir()
	c := newReconcileHarness(t, fsys, dir)
	c.expect("config map[min.insync.replicas:1] map[]")
	c.create("a", "__consumer_offsets")
	c.expect(`
__consumer_offsets-0 at 0
__consumer_offsets-1 at 0
a-0 at 0
a-1 at 0
load __consumer_offsets-0 at 0
load __consumer_offsets-1 at 0`)
	c.set(kmsg.ConfigResourceTypeBroker, "1", "log.retention.ms", "5")
	c.set(kmsg.ConfigResourceTypeTopic, "a", "retention.ms", "7")
	c.set(kmsg.ConfigResourceTypeGroupConfig, "g", "consumer.session.timeout.ms", "46000")
	c.expect(`
__consumer_offsets-0 at 0
__consumer_offsets-1 at 0
a-0 at 0
a-1 at 0
config map[min.insync.replicas:1] map[log.retention.ms:5]`)
	first := c.replicas.Get("a", 0).TopicID()
	c.delete("a")
	c.create("a")
	c.expect(`
__consumer_offsets-0 at 0
__consumer_offsets-1 at 0
a-0 at 0
a-1 at 0
deleted [a]`)
	if id := c.replicas.Get("a", 0).TopicID(); id == first || c.ctrl.Image().Topic("a").ID != id {
		t.Errorf("topic id %x, was %x", id, first)
	}
	c.close()

	// A restart raises the epochs.
	c = newReconcileHarness(t, fsys, dir)
	c.expect(`
__consumer_offsets-0 at 2
__consumer_offsets-1 at 2
a-0 at 2
a-1 at 2
config map[min.insync.replicas:1] map[log.retention.ms:5]
load __consumer_offsets-0 at 2
load __consumer_offsets-1 at 2`)
	c.delete("__consumer_offsets", "a")
	c.expect(`
unload __consumer_offsets-0 at 2
unload __consumer_offsets-1 at 2
deleted [__consumer_offsets a]`)
	c.close()
}

// Replicas that are not in the metadata are kept on disk but not served.
func TestUnknownReplicasAreMarkedStray(t *testing.T) {
	fsys := vfs.NewMem()
	c := newReconcileHarness(t, fsys, t.TempDir())
	c.create("a")
	c.state()
	c.append("a") // replicas without records may have no files yet
	c.close()
	c = newReconcileHarness(t, fsys, t.TempDir()) // another cluster's metadata
	c.expect("config map[min.insync.replicas:1] map[]")
	entries, err := fsys.ReadDir("/data")
	if err != nil {
		t.Fatal(err)
	}
	strays := 0
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), "-stray") {
			strays++
		}
	}
	if strays != 2 {
		t.Errorf("%d stray directories in %v", strays, entries)
	}
	c.close()
}

// append appends a record to both partitions of a topic.
func (c *reconcileHarness) append(topic string) {
	c.t.Helper()
	for index := range int32(2) {
		if err := c.tryAppend(topic, index); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *reconcileHarness) tryAppend(topic string, index int32) error {
	spec := protocol.BatchSpec{
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1, BaseTimestamp: time.Now().UnixMilli(),
	}
	batch, err := protocol.AppendBatch(nil, spec, []protocol.Record{{Key: []byte("k")}})
	if err != nil {
		return err
	}
	_, err = c.replicas.Get(topic, index).Append(partition.AppendRequest{
		Batch: batch, Acks: -1, ExpectEpoch: -1, Now: time.Now(),
	})
	return err
}

// A replica whose files cannot be created rejects appends until space is available.
func TestFullDiskDoesNotBlockReconciler(t *testing.T) {
	var full atomic.Bool
	fsys := vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
		if full.Load() && strings.Contains(op.Name, "/a-") {
			return syscall.ENOSPC
		}
		return nil
	})
	c := newReconcileHarness(t, fsys, t.TempDir())
	defer c.close()
	full.Store(true)
	c.create("a", "b")
	c.expect(`
a-0 at 0
a-1 at 0
b-0 at 0
b-1 at 0
config map[min.insync.replicas:1] map[]`)
	c.append("b")
	if err := c.tryAppend("a", 0); !errors.Is(err, kerr.KafkaStorageError) {
		t.Error(err)
	}
	full.Store(false)
	c.append("a")
}

// A recreated topic that cannot replace its predecessor's files comes online once it can.
func TestFailedReplicaIsRetried(t *testing.T) { synctest.Test(t, testFailedReplicaIsRetried) }

func testFailedReplicaIsRetried(t *testing.T) {
	var full atomic.Bool
	fsys := vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
		if full.Load() && strings.HasSuffix(op.Name, "checkpoint.tmp") {
			return syscall.ENOSPC
		}
		return nil
	})
	c := newReconcileHarness(t, fsys, t.TempDir())
	defer c.close()
	c.create("a")
	c.state()
	c.append("a")
	full.Store(true)
	c.delete("a")
	c.state()
	c.create("a", "b")
	c.expect(`
b-0 at 0
b-1 at 0`)
	full.Store(false)
	time.Sleep(maxBackoff)
	c.expect("a-0 at 0\na-1 at 0\nb-0 at 0\nb-1 at 0")
}

func TestOfflineReplicaIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := vfs.NewMem()
		dir := t.TempDir()
		c := newReconcileHarness(t, fsys, dir)
		c.create("a")
		c.state()
		c.append("a")
		c.close()
		if err := vfs.ReplaceFile(fsys, "/data/a-0/"+logdir.DamageFile, []byte("x")); err != nil {
			t.Fatal(err)
		}
		c = newReconcileHarness(t, fsys, dir)
		c.state()
		time.Sleep(2 * time.Second) // includes a retry
		c.close()
		got := c.errorLog.String()
		if strings.Count(got, "\n") != 1 || !strings.Contains(got, "partition is offline") {
			t.Errorf("logged errors:\n%s", got)
		}
	})
}

func TestReplicaLoadsOnceTheDiskHasSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		dir := t.TempDir()
		c := newReconcileHarness(t, mem, dir)
		c.create("a")
		c.state()
		c.append("a")
		c.close()
		// Loading must write, to rebuild the index.
		if err := mem.Remove("/data/a-0/00000000000000000000.index"); err != nil {
			t.Fatal(err)
		}
		var freed atomic.Bool
		c = newReconcileHarness(t, vfs.Inject(mem, func(op vfs.Op) error {
			if !freed.Load() && op.Kind.Changes() && strings.Contains(op.Name, "/a-0/") {
				return syscall.ENOSPC
			}
			return nil
		}), dir)
		defer c.close()
		c.state()
		if c.replicas.Get("a", 0).Err() == nil {
			t.Fatal("the replica loaded on a full disk")
		}
		if c.reports.Load() > 0 {
			t.Error("a failed load is reported, which would retry it without a backoff")
		}
		freed.Store(true)
		time.Sleep(maxBackoff)
		c.append("a")
	})
}

func TestTopicIsDeletedDuringTheStart(t *testing.T) {
	c := newReconcileHarness(t, vfs.NewMem(), t.TempDir())
	defer c.close()
	c.create("a")
	c.state()
	c.r.Stop()
	hooks := c.r.hooks
	hooks.Assign = func([]cluster.Placement) error {
		c.delete("a")
		return nil
	}
	c.r = New(1, c.ctrl, c.replicas, hooks, c.r.log)
	c.r.Start()
	c.expect("config map[min.insync.replicas:1] map[]")
}

package upgrade

import (
	"archive/zip"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

var record = flag.String("record", "",
	"write the directories of this release to testdata")

// TestRecord writes the fixtures. Each includes the data and settings that its release served.
func TestRecord(t *testing.T) {
	if *record == "" {
		t.Skip("needs -record")
	}
	release := buildRelease(t, *record)
	t.Setenv("ONCELOG_BROKER", release)
	if brokertest.Binary(t) != release {
		t.Fatal("another test has chosen the broker; run TestRecord alone")
	}
	for name, end := range map[string]func(*brokertest.Broker){
		"stopped": (*brokertest.Broker).Stop, "killed": (*brokertest.Broker).Kill,
	} {
		dir := t.TempDir()
		b := start(t, dir)
		populate(t, b)
		cl := client(t, b)
		noError(t, os.WriteFile(filepath.Join(dir, "data.txt"), []byte(describeData(t, cl)), 0o644))
		noError(t, os.WriteFile(filepath.Join(dir, "settings.txt"),
			[]byte(describeSettings(t, cl)), 0o644))
		end(b)
		pack(t, dir, fmt.Sprintf("testdata/%s-%s.zip", filepath.Base(*record), name))
	}
}

func pack(t *testing.T, dir, fixture string) {
	f, err := os.OpenFile(fixture, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	noError(t, err)
	w := zip.NewWriter(f)
	noError(t, errors.Join(w.AddFS(os.DirFS(dir)), w.Close(), f.Close()))
}

// TestRecordCluster writes the directories of three static voters. The last one is stopped, and
// misses a record. The others are killed.
func TestRecordCluster(t *testing.T) {
	if *record == "" {
		t.Skip("needs -record")
	}
	release := buildRelease(t, *record)
	c := brokertest.NewCluster(t, 3, settings...)
	for _, n := range c.Nodes {
		n.SetBinary(release)
	}
	c.Start()
	cl := client(t, &c.Node(1).Broker, kgo.TransactionalID("writer"))
	_, err := kadm.NewClient(cl).CreateTopic(t.Context(), 3, 3,
		map[string]*string{"retention.ms": new("-1")}, "orders")
	noError(t, err)
	for _, line := range []string{"replicas orders 2", "replicas orders 3"} {
		t.Log(operate(t, c, line)) // a release that can move replicas writes its level
	}
	for i, value := range []string{"committed", "aborted", "late"} {
		if value == "late" {
			c.Node(3).Stop()
		}
		noError(t, cl.BeginTransaction())
		for p := range int32(3) {
			produce(t, cl, "orders", p, value)
		}
		noError(t, cl.EndTransaction(t.Context(), i != 1))
	}
	c.Kill()
	dir := t.TempDir()
	for _, n := range c.Nodes {
		noError(t, os.Rename(n.Dir(), filepath.Join(dir, fmt.Sprint(n.ID()))))
	}
	pack(t, dir, fmt.Sprintf("testdata/cluster/%s.zip", filepath.Base(*record)))
}

func populate(t *testing.T, b *brokertest.Broker) {
	ctx := t.Context()
	cl := client(t, b)
	admin := kadm.NewClient(cl)
	create := func(topic string, partitions int32, configs map[string]*string) {
		_, err := admin.CreateTopic(ctx, partitions, 1, configs, topic)
		noError(t, err)
	}
	create("orders", 3, map[string]*string{
		"retention.ms": new("9000000000000"), "max.message.bytes": new("500000"),
	})
	create("table", 1, map[string]*string{"cleanup.policy": new("compact")})
	create("deleted", 1, nil)
	_, err := admin.DeleteTopic(ctx, "deleted")
	noError(t, err)
	_, err = admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
		{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "example"},
	})
	noError(t, err)
	for i := range int32(10) {
		produce(t, cl, "orders", i%2, fmt.Sprint("order-", i))
		produce(t, cl, "table", 0, fmt.Sprint("row-", i))
	}
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{
		Topic: "orders", Partition: 0, At: 2, LeaderEpoch: -1, Metadata: "note",
	})
	_, err = admin.DeleteRecords(ctx, offsets)
	noError(t, err)

	// The wait lets the log start offset reach its checkpoint, too.
	// Raft takes a snapshot within four minutes of the 2,048th entry.
	for i := range 2100 {
		_, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{
			{Name: "delete.retention.ms", Value: new(fmt.Sprint(1_000_000 + i))},
		}, "table")
		noError(t, err)
	}
	testenv.WaitFor(t, 5*time.Minute, "a snapshot", func() bool {
		found, _ := filepath.Glob(filepath.Join(b.Dir(), "raft/snapshots/*[0-9]"))
		return len(found) > 0
	})
	create("payments", 2, map[string]*string{"retention.ms": new("-1")})
	offsets.AddOffset("orders", 1, 4, -1)
	noError(t, admin.CommitAllOffsets(ctx, "readers", offsets))
	for _, id := range []string{"committed", "aborted", "open"} {
		cl := client(t, b, kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
		noError(t, cl.BeginTransaction())
		produce(t, cl, "payments", 0, id)
		produce(t, cl, "payments", 1, id)
		if id != "open" {
			noError(t, cl.EndTransaction(ctx, id == "committed"))
		}
	}
	produce(t, cl, "payments", 0, "behind-open")
	// Make the loss of the last metadata entry detectable.
	create("last", 1, map[string]*string{"retention.ms": new("-1")})
	produce(t, cl, "last", 0, "only")
}

package inspect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// An importFixture imports Kafka's directories into /data. Everything but the metadata is in
// memory.
type importFixture struct {
	t      *testing.T
	fsys   vfs.FS
	mem    *vfs.Mem
	o      ImportOptions
	output []string
}

// newImportFixture copies golden sets to /kafka and makes them the sources.
func newImportFixture(t *testing.T, sets ...string) *importFixture {
	t.Helper()
	m := &importFixture{t: t, mem: vfs.NewMem()}
	m.fsys = m.mem
	m.o = ImportOptions{
		Config: nodeConfig(t), MetadataDir: filepath.Join(t.TempDir(), "raft"),
		Tell: func(line string) { m.output = append(m.output, line) },
	}
	for _, set := range sets {
		loadGolden(t, set, m.mem, "/kafka/"+set)
		m.o.Sources = append(m.o.Sources, "/kafka/"+set)
	}
	return m
}

func nodeConfig(t *testing.T, set ...string) *config.Broker {
	t.Helper()
	cfg, _, err := config.Load(config.LoadOptions{
		Set: append([]string{
			"node.id=1", "listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=/data",
		}, set...),
	})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// loadGolden copies the data directory of a golden set into m.
func loadGolden(t *testing.T, set string, m *vfs.Mem, to string) {
	t.Helper()
	if err := m.CopyFS(to, os.DirFS(filepath.Join(goldenDir, set, "data"))); err != nil {
		t.Fatal(err)
	}
}

func putFile(m vfs.FS, name string, data []byte) error {
	f, err := m.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	return errors.Join(err, f.Sync(), f.Close())
}

func (m *importFixture) run() (Imported, error) { return Import(context.Background(), m.fsys, m.o) }

func (m *importFixture) mustRun() Imported {
	m.t.Helper()
	done, err := m.run()
	if err != nil {
		m.t.Fatal(err)
	}
	return done
}

// memTree returns the names and sizes of all files under dir.
func memTree(t *testing.T, fsys vfs.FS, dir string) (list []string) {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil
	}
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		if e.IsDir() {
			list = append(list, memTree(t, fsys, name)...)
			continue
		}
		st, err := e.Info()
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, fmt.Sprintf("%s %d", name, st.Size()))
	}
	return list
}

// checkImported verifies that the partitions are in /data and in the metadata, and pass Check.
func (m *importFixture) checkImported(when string, topics map[string]int) {
	m.t.Helper()
	image, err := cluster.ReadImage(m.o.MetadataDir)
	if err != nil {
		m.t.Fatal(when, err)
	}
	for name, n := range topics {
		topic := image.Topic(name)
		if topic == nil || len(topic.Partitions) != n {
			m.t.Fatalf("%s: topic %s is %+v", when, name, topic)
		}
		for i := range n {
			dir := filepath.Join("/data", logdir.DirName(name, int32(i)))
			if id, err := logdir.ReadTopicID(m.mem, dir); err != nil || id != topic.ID {
				m.t.Fatalf("%s: %s: id %s, %v", when, dir, id, err)
			}
		}
	}
	r, err := Check(m.mem, "/data", CheckOptions{MetadataDir: m.o.MetadataDir})
	if err != nil || r.Worst() > Note {
		m.t.Fatalf("%s: %v, %v", when, r.Findings, err)
	}
	entries, _ := m.mem.ReadDir("/data")
	if slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		return strings.HasPrefix(e.Name(), ".import")
	}) {
		m.t.Fatalf("%s: %v", when, entries)
	}
}

var epochsAndTxn = map[string]int{"epochs": 2, "txn": 2}

// Import moves the partitions and carries over their checkpoints and leader epochs.
func TestImportMoves(t *testing.T) {
	m := newImportFixture(t, "epochs", "txn")
	if done := m.mustRun(); done.Topics != 2 || done.Partitions != 4 || done.Records != 63 {
		t.Errorf("%+v", done)
	}
	m.checkImported("moved", epochsAndTxn)
	for _, dir := range []string{"/kafka/epochs/epochs-0", "/kafka/txn/txn-1"} {
		if present, _ := exists(m.mem, dir); present {
			t.Errorf("%s is still there", dir)
		}
	}
	marks, err := logdir.ReadCheckpoint(m.mem, "/data/"+logdir.HighWatermarkFile)
	if err != nil || marks["txn-0"] != 37 || marks["epochs-0"] != 16 || len(marks) != 4 {
		t.Errorf("high watermarks %v, %v", marks, err)
	}
	image, _ := cluster.ReadImage(m.o.MetadataDir)
	for i, want := range []int32{7, 7} {
		if got := image.Topic("epochs").Partitions[i].LeaderEpoch; got != want {
			t.Errorf("partition %d begins with epoch %d, want %d", i, got, want)
		}
	}
	if done := m.mustRunAgain("/data"); done.Topics != 0 {
		t.Errorf("imported again: %+v", done)
	}
}

func (m *importFixture) mustRunAgain(sources ...string) Imported {
	m.t.Helper()
	m.o.Sources = sources
	return m.mustRun()
}

func TestDryRunChangesNothing(t *testing.T) {
	m := newImportFixture(t, "epochs")
	m.o.DryRun = true
	before := memTree(t, m.mem, "/")
	if done := m.mustRun(); done.Partitions != 2 || len(m.output) == 0 {
		t.Errorf("%+v %q", done, m.output)
	}
	if after := memTree(t, m.mem, "/"); !slices.Equal(before, after) {
		t.Errorf("files\n%v\nwere\n%v", after, before)
	}
	if has, _ := cluster.HasMetadata(m.o.MetadataDir); has {
		t.Error("there is metadata")
	}
}

// The node can adopt Kafka's log directory as its own.
func TestImportInPlace(t *testing.T) {
	m := newImportFixture(t)
	loadGolden(t, "epochs", m.mem, "/data")
	m.o.Sources = []string{"/data"}
	m.mustRun()
	m.checkImported("in place", map[string]int{"epochs": 2})
	p, err := logdir.ReadProperties(m.mem, "/data")
	image, _ := cluster.ReadImage(m.o.MetadataDir)
	if err != nil || image.ClusterID != p.ClusterID {
		t.Errorf("cluster %s, %+v, %v", image.ClusterID, p, err)
	}
	if present, _ := exists(m.mem, "/data/"+logdir.CleanShutdownFile); !present {
		t.Error("the marker of the clean stop is gone")
	}
}

// Partitions in one of the node's directories stay there, and the others move to the first. The
// metadata records each location.
func TestImportIntoSeveralDirectories(t *testing.T) {
	m := newImportFixture(t, "epochs")
	m.o.Config = nodeConfig(t, "log.dirs=/data,/more")
	loadGolden(t, "txn", m.mem, "/more")
	err := errors.Join(m.mem.MkdirAll("/data", 0o755),
		m.mem.Rename("/more/txn-0", "/kafka/epochs/txn-0"))
	if err != nil {
		t.Fatal(err)
	}
	m.o.Sources = append(m.o.Sources, "/more")
	if done := m.mustRun(); done.Partitions != 4 {
		t.Errorf("%+v", done)
	}
	wantFindings := func(dir string, want ...string) {
		t.Helper()
		r, err := Check(m.mem, dir, CheckOptions{MetadataDir: m.o.MetadataDir})
		var got []string
		for _, f := range r.Findings {
			if f.Severity > Note {
				got = append(got, f.String())
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v", dir, got, err)
		}
	}
	wantFindings("/data")
	wantFindings("/more")
	image, _ := cluster.ReadImage(m.o.MetadataDir)
	for name, dir := range map[string]string{
		"epochs-0": "/data", "epochs-1": "/data", "txn-0": "/data", "txn-1": "/more",
	} {
		if present, _ := exists(m.mem, dir+"/"+name); !present {
			t.Errorf("%s is not in %s", name, dir)
		}
		properties, err := logdir.ReadProperties(m.mem, dir)
		topic, number, _ := strings.Cut(name, "-")
		got := image.Topic(topic).Partitions[number[0]-'0'].Directory(1)
		if err != nil || got != properties.DirectoryID {
			t.Errorf("the metadata has %s in %x, %s is %x, %v",
				name, got, dir, properties.DirectoryID, err)
		}
	}
	err = errors.Join(m.mem.Rename("/data/epochs-0", "/more/epochs-0"),
		m.mem.Remove("/more/txn-1/partition.metadata"))
	if err != nil {
		t.Fatal(err)
	}
	wantFindings("/data", "error epochs-0: missing: it had the offsets up to 15")
	wantFindings("/more", "warning epochs-0: the metadata has it in another log directory: the "+
		"next start marks this copy as stray if both exist",
		"warning txn-1/partition.metadata: missing: the next start restores it from the metadata")
}

// Kafka's metadata supplies partition counts, configs, leader epochs and the next producer ID.
// Skipped records are reported.
func TestImportReadsKafkasMetadata(t *testing.T) {
	m := newImportFixture(t, "metadata")
	k, err := readKafkaMetadata(m.mem, "/kafka/metadata/"+logdir.KafkaMetadataDir)
	if err != nil {
		t.Fatal(err)
	}
	if len(k.topics) != 3 || k.nextProducerID < 1 ||
		fmt.Sprint(k.configs["orders"]) != "map[cleanup.policy:compact retention.ms:-1]" ||
		k.configs["gone"] != nil {
		t.Errorf("%d topics, producer ids from %d, configs %v",
			len(k.topics), k.nextProducerID, k.configs)
	}
	m.mustRun()
	m.checkImported("with metadata", map[string]int{
		"orders": 2, "events.in": 2, "__consumer_offsets": 3,
	})
	image, _ := cluster.ReadImage(m.o.MetadataDir)
	got := image.Config(kmsg.ConfigResourceTypeTopic, "orders")
	if fmt.Sprint(got) != "map[cleanup.policy:compact retention.ms:-1]" {
		t.Errorf("settings %v", got)
	}
	reported := strings.Join(m.output, "\n")
	if !strings.Contains(reported, "configs of brokers and clients are not imported") ||
		strings.Contains(reported, "no Kafka metadata") {
		t.Errorf("output\n%s", reported)
	}
	c, err := cluster.Open(cluster.Options{NodeID: 1, Dir: m.o.MetadataDir, Config: m.o.Config})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if next := c.Image().NextProducerID(); next != k.nextProducerID {
		t.Errorf("the next producer id is %d, want %d", next, k.nextProducerID)
	}
}

// Importing a stray directory restores its partition.
func TestImportRestoresStrays(t *testing.T) {
	m := newImportFixture(t)
	loadGolden(t, "txn", m.mem, "/data")
	for i, name := range []string{"/data/txn-0", "/data/txn-1"} {
		stray := name + ".0123456789abcdef0123456789abcdef-stray"
		if err := m.mem.Rename(name, stray); err != nil {
			t.Fatal(i, err)
		}
		m.o.Sources = append(m.o.Sources, stray)
	}
	m.mustRun()
	m.checkImported("strays", map[string]int{"txn": 2})
}

// A rejected import states the reason and changes nothing.
func TestImportRejects(t *testing.T) {
	remove := func(name string) func(*importFixture) {
		return func(m *importFixture) {
			if err := m.mem.RemoveAll(name); err != nil {
				m.t.Fatal(err)
			}
		}
	}
	for name, tt := range map[string]struct {
		sets   []string
		change func(*importFixture)
		want   string
	}{
		"a missing partition": {
			[]string{"epochs"}, remove("/kafka/epochs/epochs-0"),
			"1 of the 2 partitions of epochs are not among the directories",
		},
		"no topic id": {
			[]string{"epochs"}, remove("/kafka/epochs/epochs-0/partition.metadata"),
			"partition.metadata",
		},
		"a missing segment": {
			[]string{"txn"}, remove("/kafka/txn/txn-0/00000000000000000012.log"),
			"is damaged",
		},
		"missing source": {nil, func(m *importFixture) {
			m.o.Sources = []string{"/nowhere"}
		}, "not exist"},
		"empty source": {nil,
			func(m *importFixture) {
				_ = m.mem.MkdirAll("/x/y", 0o755)
				m.o.Sources = []string{"/x"}
			}, "neither a partition's directory"},
		"destination exists": {[]string{"epochs"},
			func(m *importFixture) { _ = m.mem.MkdirAll("/data/epochs-1", 0o755) },
			"/data/epochs-1 already exists"},
		"partition count too low": {[]string{"coordinators"},
			func(m *importFixture) {
				m.o.Config = nodeConfig(m.t, "offsets.topic.num.partitions=20")
			}, "offsets.topic.num.partitions is 20"},
		"missing last partition": {
			[]string{"metadata"}, remove("/kafka/metadata/orders-1"),
			"1 of the 2 partitions of orders",
		},
		"a bad setting": {[]string{"epochs"},
			func(m *importFixture) { m.o.TopicConfigs = map[string]string{"retention.ms": "x"} },
			"retention.ms"},
		"a running broker": {[]string{"epochs"}, func(m *importFixture) {
			if _, err := m.mem.Lock("/kafka/epochs/.lock"); err != nil {
				m.t.Fatal(err)
			}
		}, "a broker is running on it"},
		"another node": {nil, func(m *importFixture) {
			loadGolden(m.t, "epochs", m.mem, "/data")
			m.o.Sources = []string{"/data"}
			m.o.Config = nodeConfig(m.t, "node.id=7")
		}, "belongs to node 1, but node.id is 7"},
		"two clusters": {nil, func(m *importFixture) {
			loadGolden(m.t, "epochs", m.mem, "/data")
			loadGolden(m.t, "txn", m.mem, "/more")
			m.o.Sources = []string{"/data", "/more"}
			m.o.Config = nodeConfig(m.t, "log.dirs=/data,/more")
		}, "/more belongs to cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newImportFixture(t, tt.sets...)
			tt.change(m)
			before := memTree(t, m.mem, "/")
			_, err := m.run()
			if !errors.Is(err, ErrImport) || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%v, want %q", err, tt.want)
			}
			if after := memTree(t, m.mem, "/"); !slices.Equal(before, after) {
				t.Errorf("files\n%v\nwere\n%v", after, before)
			}
		})
	}
}

// With Partial, missing partitions start empty.
func TestPartialImport(t *testing.T) {
	m := newImportFixture(t)
	loadGolden(t, "epochs", m.mem, "/kafka")
	m.o.Sources = []string{"/kafka/epochs-1"}
	m.o.Partial = true
	if done := m.mustRun(); done.Partitions != 1 {
		t.Errorf("%+v", done)
	}
	image, _ := cluster.ReadImage(m.o.MetadataDir)
	topic := image.Topic("epochs")
	if len(topic.Partitions) != 2 || topic.Partitions[0].LeaderEpoch != 0 ||
		topic.Partitions[1].LeaderEpoch != 7 {
		t.Errorf("%+v", topic)
	}
}

func (m *importFixture) hasTopic(topic string) bool {
	image, err := cluster.ReadImage(m.o.MetadataDir)
	return err == nil && image.Topic(topic) != nil
}

func TestImportReportsProgress(t *testing.T) {
	size := check(t, filepath.Join(goldenDir, "txn", "data"), CheckOptions{}).Bytes +
		check(t, filepath.Join(goldenDir, "epochs", "data"), CheckOptions{}).Bytes
	for copies, want := range map[bool]int64{false: size, true: 2 * size} {
		m := newImportFixture(t, "txn", "epochs")
		m.o.Copy = copies
		var last int64
		m.o.Progress = func(done, total int64) {
			if done <= last || done-last > size/2 || total != want {
				t.Errorf("copy %v: %d of %d after %d, want a total of %d",
					copies, done, total, last, want)
			}
			last = done
		}
		m.mustRun()
		if last != want {
			t.Errorf("copy %v: ended at %d of %d", copies, last, want)
		}
	}
}

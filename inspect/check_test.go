package inspect

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/partition"
	"oncelog/protocol"
)

// copySet copies a golden log directory to a temporary directory.
func copySet(t testing.TB, set string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(goldenDir, set, "data"))); err != nil {
		t.Fatal(err)
	}
	return dir
}

// filesOf returns the modification time and contents of every file under dir.
func filesOf(t testing.TB, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		st, err := d.Info()
		files[name] = st.ModTime().String() + string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// check runs Check and verifies that it changes nothing.
func check(t testing.TB, dir string, o CheckOptions) CheckReport {
	t.Helper()
	before := filesOf(t, dir)
	var reported []Finding
	o.Found = func(f Finding) { reported = append(reported, f) }
	r, err := Check(vfs.OS, dir, o)
	if err != nil {
		t.Fatal(err)
	}
	if len(reported) != len(r.Findings) {
		t.Errorf("Found got %d of %d findings", len(reported), len(r.Findings))
	}
	after := filesOf(t, dir)
	for name, content := range before {
		if after[name] != content {
			t.Errorf("%s was changed", name)
		}
		delete(after, name)
	}
	if len(after) > 0 {
		t.Errorf("new files: %v", after)
	}
	return r
}

// Directories written by Kafka pass the check, so the derived state matches Kafka's files.
func TestCheckAcceptsKafkasDirectories(t *testing.T) {
	for _, set := range goldenSets(t) {
		r := check(t, filepath.Join(goldenDir, set, "data"), CheckOptions{})
		if r.Worst() > Note || r.Partitions == 0 || r.Batches == 0 {
			t.Errorf("%s: %+v", set, r)
		}
	}
}

// The directory of a killed broker passes the check, including mid-segment snapshots. A wrong
// snapshot is detected.
func TestCheckComparesMidSegmentSnapshots(t *testing.T) {
	cfg, _, err := config.Load(config.LoadOptions{Set: []string{"log.recovery.max.bytes=1"}})
	if err != nil {
		t.Fatal(err)
	}
	disk := vfs.NewMem()
	s, err := partition.OpenLogDir(partition.Options{
		FS: disk, Dir: "/data", NodeID: 1, Config: cfg,
	}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	p, err := s.Create("t", [16]byte{1}, 0, cfg.Topic(nil), time.Now())
	if err == nil {
		err = p.Lead(0, []int32{1}, []int32{1})
	}
	if err != nil {
		t.Fatal(err)
	}
	snapshots := func(m *vfs.Mem) (names []string) {
		entries, _ := m.ReadDir("/data/t-0")
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), ".snapshot") {
				names = append(names, "/data/t-0/"+e.Name())
			}
		}
		return names
	}
	killed := disk
	for i := int32(0); len(snapshots(killed)) < 2 && i < 100_000; i++ {
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{ProducerID: 7, BaseSequence: i},
			[]protocol.Record{{Value: []byte("v")}})
		if err == nil {
			_, err = p.Append(partition.AppendRequest{
				Batch: b, Acks: 1, ExpectEpoch: -1, Now: time.Now(),
			})
		}
		if err != nil {
			t.Fatal(err)
		}
		killed = disk.CrashClone(nil)
	}
	s.Abandon()
	r, err := Check(killed, "/data", CheckOptions{})
	if err != nil || r.Worst() > Note || r.Partitions != 1 || len(snapshots(killed)) != 2 {
		t.Fatalf("%v: %+v, %v", err, r, snapshots(killed))
	}
	for _, f := range r.Findings {
		if strings.Contains(f.What, "no segment begins there") {
			t.Error(f)
		}
	}
	name := snapshots(killed)[0]
	data, err := vfs.ReadFile(killed, name, 1<<20)
	if err == nil {
		err = vfs.WriteFileAtomic(killed, name, wrongSequence(data))
	}
	if err != nil {
		t.Fatal(err)
	}
	r, err = Check(killed, "/data", CheckOptions{})
	if err != nil || r.Worst() != Error {
		t.Errorf("%v: %+v", err, r)
	}
}

// wrongSequence changes the first producer of a snapshot and fixes the checksum.
func wrongSequence(b []byte) []byte {
	b[23] ^= 1 // last sequence
	binary.BigEndian.PutUint32(b[2:], checksum(b[6:]))
	return b
}

// badRecord corrupts the value of the first record and fixes the checksum.
func badRecord(b []byte) []byte {
	i := strings.Index(string(b), "tx-empty") + len("tx-empty") + 2 // the version of the value
	b[i] = 1
	for k := i + 1; k < len(b)-1; k++ {
		b[k] = 0xff
	}
	binary.BigEndian.PutUint32(b[17:], checksum(b[21:]))
	return b
}

// A locked directory is rejected unless Live is set.
func TestCheckRejectsDirectoryInUse(t *testing.T) {
	dir := copySet(t, "killed")
	lock, err := vfs.OS.Lock(filepath.Join(dir, logdir.LockFile))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Check(vfs.OS, dir, CheckOptions{}); !errors.Is(err, ErrInUse) {
		t.Error(err)
	}
	// Simulate a write in progress.
	edit(t, filepath.Join(dir, "killed-0/00000000000000000013.log"), cutBy(5))
	if r := check(t, dir, CheckOptions{Live: true}); r.Worst() > Note {
		t.Errorf("%+v", r.Findings)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if r := check(t, dir, CheckOptions{}); r.Worst() != Warning {
		t.Errorf("%+v", r.Findings)
	}
	_, err = Check(vfs.OS, filepath.Join(dir, "nowhere"), CheckOptions{})
	if !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
}

// Check compares the partitions with the cluster metadata.
func TestCheckComparesMetadata(t *testing.T) {
	dir := copySet(t, "epochs")
	cfg, _, err := config.Load(config.LoadOptions{
		Set: []string{"node.id=1", "listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + dir},
	})
	if err != nil {
		t.Fatal(err)
	}
	c, err := cluster.Open(cluster.Options{
		NodeID: 1, Dir: filepath.Join(dir, defaultMetadataDir), Config: cfg,
	})
	if err != nil {
		t.Fatal(err)
	}
	id, err := logdir.ReadTopicID(vfs.OS, filepath.Join(dir, "epochs-0"))
	if err != nil {
		t.Fatal(err)
	}
	err = c.Adopt(context.Background(), cluster.Adoption{
		ClusterID: "another", Topics: []cluster.AdoptedTopic{
			{Name: "epochs", ID: id, Partitions: []cluster.AdoptedPartition{{LeaderEpoch: 3}}},
			{Name: "gone", ID: [16]byte{1}, Partitions: make([]cluster.AdoptedPartition, 1)},
		},
	})
	if err := errors.Join(err, c.Close()); err != nil {
		t.Fatal(err)
	}
	edit(t, filepath.Join(dir, logdir.RecoveryPointFile), func(b []byte) []byte {
		return []byte(strings.Replace(string(b), "0\n2\n", "0\n3\n", 1) + "gone 0 7\n")
	})
	r := check(t, dir, CheckOptions{})
	for _, want := range []string{
		"error meta.properties: cluster.id is",
		"error epochs-0/leader-epoch-checkpoint: the newest epoch is 6, the metadata is at 3",
		"warning epochs-1: the topic has 1 partitions in the metadata",
		"error gone-0: missing: it had the offsets up to 6",
	} {
		found := false
		for _, f := range r.Findings {
			found = found || strings.HasPrefix(f.String(), want)
		}
		if !found {
			t.Errorf("not found: %s\n%v", want, r.Findings)
		}
	}
}

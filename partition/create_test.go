package partition

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// On a full disk, a new replica can be led and read without files. It accepts records once space is
// available.
func TestCreationOnAFullDisk(t *testing.T) {
	var disk faultSwitch
	n := open(t, vfs.Inject(vfs.NewMem(), disk.inject), topicConfig(t))
	disk.set(diskFull)
	p := n.lead()
	if _, res, err := read(t, p, ReadRequest{CurrentLeaderEpoch: -1}); err != nil || res.HW != 0 {
		t.Error(err, res)
	}
	if f, err := p.OffsetFor(LatestTimestamp, ReadUncommitted, -1); err != nil || f.Offset != 0 {
		t.Error(err, f)
	}
	if f, err := p.OffsetFor(0, ReadUncommitted, -1); err != nil || f.Offset != -1 {
		t.Error(err, f)
	}
	for range 2 {
		_, err := produce(t, p, spec{})
		wantCode(t, err, kerr.KafkaStorageError)
	}
	disk.set(nil)
	mustProduce(t, p, spec{})
	n.close()
	if end := open(t, n.fsys, n.topic).Get("t", 0).Offsets().End; end != 1 {
		t.Error(end)
	}
}

func TestLookupDoesNotWaitForFileCreation(t *testing.T) {
	started := make(chan struct{})
	resume := make(chan struct{})
	n := open(t, vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
		if op.Kind == vfs.OpMkdir && strings.HasSuffix(op.Name, "/t-0") {
			started <- struct{}{}
			<-resume
		}
		return nil
	}), topicConfig(t))
	p, err := n.Create("t", protocol.UUID{1}, 0, n.topic, start)
	if err != nil {
		t.Fatal(err)
	}
	<-started
	_, err = p.OffsetFor(LatestTimestamp, ReadUncommitted, -1)
	wantCode(t, err, kerr.NotLeaderForPartition)
	close(resume)
}

// An I/O error during creation takes only that partition offline.
func TestCreationOnABrokenDisk(t *testing.T) {
	var disk faultSwitch
	n := open(t, vfs.Inject(vfs.NewMem(), disk.inject), topicConfig(t))
	for _, op := range []vfs.Kind{
		vfs.OpMkdir, vfs.OpCreate, vfs.OpRename, vfs.OpSync, vfs.OpSyncDir,
	} {
		name := op.String()
		p, err := n.Create(name, protocol.UUID{byte(op)}, 0, n.topic, start)
		if err != nil {
			t.Fatal(err)
		}
		mustLead(t, p, 0)
		disk.set(func(o vfs.Op) error {
			if o.Kind == op && strings.Contains(o.Name, name) {
				return syscall.EIO
			}
			return nil
		})
		// The files may already exist, so only an fsync is certain to fail.
		_, err = p.Append(spec{}.request(t))
		if (op == vfs.OpSync || op == vfs.OpSyncDir) && !isCode(err, kerr.KafkaStorageError) {
			t.Errorf("%s: %v", name, err)
		}
		disk.set(nil)
		if err := p.Err(); err != nil {
			_, err := p.Append(spec{}.request(t))
			wantCode(t, err, kerr.KafkaStorageError)
		}
	}
	mustProduce(t, n.lead(), spec{})
}

// partition.metadata survives a power failure at any write to the log.
func TestMetadataIsDurableBeforeRecords(t *testing.T) {
	for seed := range uint64(20) {
		disk := vfs.NewMem()
		rng := rand.New(rand.NewPCG(seed, 1))
		fsys := vfs.Inject(disk, func(op vfs.Op) error {
			if op.Kind != vfs.OpWrite || !strings.HasSuffix(op.Name, ".log") {
				return nil
			}
			dir := op.Name[:strings.LastIndexByte(op.Name, '/')]
			id, err := logdir.ReadTopicID(disk.CrashClone(rng), dir)
			if err != nil || id != (protocol.UUID{1}) {
				t.Errorf("%s: %v, %v", op.Name, id, err)
			}
			return nil
		})
		n := open(t, fsys, topicConfig(t))
		for i := range int32(4) {
			p, err := n.Create("t", protocol.UUID{1}, i, n.topic, start)
			if err != nil {
				t.Fatal(err)
			}
			if i%2 == 0 {
				p.createFiles()
			}
			mustLead(t, p, 0)
			mustProduce(t, p, spec{})
		}
	}
}

func TestFirstAppendsShareTheFsyncOfTheLogDirectory(t *testing.T) {
	syncs := 0
	n := open(t, vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
		if op.Kind == vfs.OpSyncDir && op.Name == "/data" {
			syncs++
		}
		return nil
	}), topicConfig(t))
	var all []*Partition
	for i := range int32(20) {
		p, err := n.Create("t", protocol.UUID{1}, i, n.topic, start)
		if err != nil {
			t.Fatal(err)
		}
		p.createFiles()
		mustLead(t, p, 0)
		all = append(all, p)
	}
	syncs = 0
	for _, p := range all {
		mustProduce(t, p, spec{})
	}
	if syncs != 1 {
		t.Errorf("%d fsyncs of the log directory", syncs)
	}
}

// A change made during an fsync waits for the next one. A failed fsync is never retried.
func TestDirSync(t *testing.T) {
	started := make(chan struct{})
	resume := make(chan error)
	count := 0
	d := dirSync{dir: "/d", fsys: vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
		if op.Kind != vfs.OpSyncDir {
			return nil
		}
		count++
		started <- struct{}{}
		return <-resume
	})}
	must(t, d.fsys.MkdirAll("/d", 0o755))
	done := make(chan error, 8)
	first := d.changed()
	go func() { done <- d.sync(first) }()
	<-started
	for range 5 {
		go func(change int64) { done <- d.sync(change) }(d.changed())
	}
	resume <- nil
	<-started
	resume <- nil
	for range 6 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if err := d.sync(first); err != nil || count != 2 {
		t.Errorf("%v, %d fsyncs", err, count)
	}
	go func() { done <- d.sync(d.changed()) }()
	<-started
	resume <- syscall.EIO
	if err := <-done; err == nil {
		t.Error("no error")
	}
	if err := d.sync(first); err == nil || count != 3 {
		t.Errorf("%v, %d fsyncs", err, count)
	}
}

func TestDeletedReplicaCreatesNoFiles(t *testing.T) {
	disk := vfs.NewMem()
	n := open(t, disk, topicConfig(t))
	p := n.lead()
	must(t, n.Delete("t", 0))
	p.createFiles()
	if slices.Contains(listDir(t, disk, "/data"), "t-0") ||
		strings.Contains(n.logs.String(), "ERROR") {
		t.Error(listDir(t, disk, "/data"), n.logs)
	}
}

// A new partition does not inherit the checkpoints of a deleted one with the same name, even after
// an immediate crash.
func TestRecreatedPartitionInheritsNoOffsets(t *testing.T) {
	disk := vfs.NewMem()
	n := open(t, disk, topicConfig(t))
	p := n.lead()
	for range 10 {
		mustProduce(t, p, spec{})
	}
	if _, err := p.DeleteRecords(8); err != nil {
		t.Fatal(err)
	}
	p.cleaning.setCheckpoint(9, true)
	for _, checkpoint := range []func() error{
		p.Sync, n.checkpointRecoveryPoints, n.checkpointHighWatermarks, n.checkpointCleaned,
	} {
		must(t, checkpoint())
	}
	must(t, n.Delete("t", 0))
	q, err := n.Create("t", protocol.UUID{2}, 0, n.topic, start)
	if err != nil {
		t.Fatal(err)
	}
	mustLead(t, q, 0)
	for range 3 {
		mustProduce(t, q, spec{})
	}
	again := open(t, disk.CrashClone(nil), n.topic)
	q = again.Get("t", 0)
	if o := q.Offsets(); o.Start != 0 || o.End != 3 {
		t.Errorf("%+v\n%s", o, again.logs)
	}
	for _, name := range []string{
		logdir.RecoveryPointFile, logdir.LogStartFile, logdir.HighWatermarkFile, logdir.CleanerFile,
	} {
		got := readFile(t, again.fsys, "/data/"+name)
		if bytes.Contains(got, []byte("t 0 ")) && !bytes.Contains(got, []byte("t 0 0\n")) {
			t.Errorf("%s: %q", name, got)
		}
	}
}

// TestIdlePartitionIsSmall limits the allocations of an empty replica.
func TestIdlePartitionIsSmall(t *testing.T) {
	if testenv.Race {
		t.Skip("the race detector changes allocations")
	}
	n := open(t, vfs.NewMem(), topicConfig(t))
	const many = 1000
	got := testing.AllocsPerRun(1, func() {
		for i := range int32(many) {
			p, err := n.Create(fmt.Sprint("topic-", i), protocol.UUID{1}, i, n.topic, start)
			if err != nil {
				t.Fatal(err)
			}
			mustLead(t, p, 0)
		}
	})
	if got > 60*many {
		t.Errorf("%.0f allocations per partition", got/many)
	}
}

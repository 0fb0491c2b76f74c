package partition

import (
	"bytes"
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/idempotence"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// batchesAt returns batches of two records at the given offsets.
func batchesAt(t testing.TB, epoch int32, offsets ...int64) (run []byte) {
	for _, offset := range offsets {
		b := spec{n: 2, times: []int64{start.UnixMilli() + offset%1e6}}.build(t)
		b.SetBase(offset, epoch)
		run = append(run, b...)
	}
	return run
}

func follow(t testing.TB, p *Partition, epoch int32) *Follower {
	t.Helper()
	must(t, p.Follow(epoch))
	f := NewFollower(p, epoch)
	_, err := f.Position()
	must(t, err)
	return f
}

func mustCopy(t testing.TB, f *Follower, records []byte, highWatermark int64) {
	t.Helper()
	_, err := f.Append(Fetched{Records: records, HW: highWatermark}, start)
	must(t, err)
}

// A follower appends the intact batches before the first defect, and fails if there are none.
func TestFollowerStopsAtTheFirstDefect(t *testing.T) {
	flipped := batchesAt(t, 1, 4)
	flipped[len(flipped)-1]++
	for name, defect := range map[string][]byte{
		"partial":     batchesAt(t, 1, 4)[:70],
		"checksum":    flipped,
		"later epoch": batchesAt(t, 2, 4),
		"repeated":    batchesAt(t, 1, 2),
		"overlapping": batchesAt(t, 1, 3),
		"overflow":    batchesAt(t, 1, math.MaxInt64-1),
		"zeros":       make([]byte, 99),
	} {
		r := openReplica(t, vfs.NewMem(), topicConfig(t))
		f := follow(t, r.Partition, 1)
		intact := batchesAt(t, 1, 0, 2)
		mustCopy(t, f, slices.Concat(intact, defect), 99)
		_, err := f.Append(Fetched{Records: defect, HW: 99}, start)
		if o := r.Offsets(); !isCode(err, kerr.CorruptMessage) || o.End != 4 || o.HW != 4 ||
			!bytes.Equal(logBytes(t, r.Partition, 0), intact) {
			t.Errorf("%s: %+v, %v", name, o, err)
		}
	}
}

// Compaction may leave only the header of a producer's last marker.
func TestCopyLearnsAnEpochFromAnEmptiedMarker(t *testing.T) {
	marker, err := controlmarkers.Encode(controlmarkers.Marker{}, 5, 7, start.UnixMilli()).
		Filter(nil, protocol.FilterOptions{Keep: func(int) bool { return false }})
	must(t, err)
	marker.SetBase(0, 1)
	r := openReplica(t, vfs.NewMem(), topicConfig(t))
	mustCopy(t, follow(t, r.Partition, 1), marker, 1)
	for _, when := range []string{"copied", "recovered"} {
		must(t, r.loadProducers())
		check := func(t *idempotence.Table) error { return t.CheckMarker(5, 6, 0, 0) }
		if inspect(r.Partition, check) == nil {
			t.Errorf("%s: epoch 6 is not fenced", when)
		}
		r = r.crash(t, nil)
	}
}

func TestFollowerKeepsProducersAfterAJumpOfTheClock(t *testing.T) {
	r := openReplica(t, vfs.NewMem(), topicConfig(t))
	clock := r.Partition.env.clock
	clock.Advance(48 * time.Hour)
	b := spec{n: 1, pid: 5}.build(t)
	b.SetBase(0, 1)
	mustCopy(t, follow(t, r.Partition, 1), b, 1)
	r.Partition.env.dir.expireProducersAt(clock.At(start))
	if !inspect(r.Partition, func(t *idempotence.Table) bool { return t.Has(5) }) {
		t.Error("the producer has expired at once")
	}
}

func FuzzFollowerAppend(f *testing.F) {
	f.Add(batchesAt(f, 1, 0, 2, 9))
	f.Add(batchesAt(f, 0, 1<<40))
	f.Fuzz(func(t *testing.T, records []byte) {
		r := openReplica(t, vfs.NewMem(), smallSegments(t))
		_, _ = follow(t, r.Partition, 1).Append(Fetched{Records: records}, start)
		if !bytes.HasPrefix(records, logBytes(t, r.Partition, 0)) {
			t.Error("the log is not a prefix of the input")
		}
	})
}

// A response is void once the replica's epoch, role or log end has changed.
func TestStaleFollowerIsFenced(t *testing.T) {
	for name, change := range map[string]func(p *Partition){
		"epoch":   func(p *Partition) { must(t, p.Follow(2)) },
		"leading": func(p *Partition) { leadWithISR(t, p, 1, 1, 2) },
		"log":     func(p *Partition) { mustCopy(t, follow(t, p, 1), batchesAt(t, 1, 4), 0) },
	} {
		r := openReplica(t, vfs.NewMem(), topicConfig(t))
		f := follow(t, r.Partition, 1)
		mustCopy(t, f, batchesAt(t, 1, 0, 2), 0)
		change(r.Partition)
		before := r.Offsets()
		_, err := f.Append(Fetched{Records: batchesAt(t, 1, 6), HW: 4}, start)
		for _, err := range []error{err, f.Truncate(2, start), f.Restart(9, start)} {
			if !isCode(err, kerr.FencedLeaderEpoch) || r.Offsets() != before {
				t.Errorf("%s: %+v, %v", name, r.Offsets(), err)
			}
		}
	}
}

// A run is one write. A leader change without a cut costs no fsync, even after a term without
// appends, and a cut above the high watermark writes no checkpoint and replays nothing.
func TestCostOfFollowing(t *testing.T) {
	r := openReplica(t, vfs.NewMem(), topicConfig(t))
	f := follow(t, r.Partition, 1)
	for offset := int64(0); offset < 8000; offset += 2 {
		mustCopy(t, f, batchesAt(t, 1, offset), offset+2)
	}
	var ops, bytesRead, checkpoints atomic.Int64
	r.faults.set(func(op vfs.Op) error {
		ops.Add(1)
		if op.Kind == vfs.OpRead {
			bytesRead.Add(int64(op.Len))
		}
		if strings.Contains(op.Name, "checkpoint") {
			checkpoints.Add(1)
		}
		return nil
	})
	leadWithISR(t, r.Partition, 2, 1, 2)
	f = follow(t, r.Partition, 3)
	if at, _ := f.Position(); at.LastEpoch != 1 {
		t.Errorf("position %+v", at)
	}
	mustCopy(t, f, batchesAt(t, 1, 8000, 8002, 8004), 0)
	if ops.Load() != 1 || r.epochs.get().latest() != 1 {
		t.Errorf("%d operations, epochs %v", ops.Load(), r.epochs.get())
	}
	must(t, f.Truncate(8002, start))
	if checkpoints.Load() > 0 || bytesRead.Load() > r.Size()/4 {
		t.Errorf("%d checkpoint operations, %d bytes read", checkpoints.Load(), bytesRead.Load())
	}
}

// Gaps from a compacted leader survive a crash, although the topic's settings are unknown then.
func TestFollowerKeepsGapsAcrossACrash(t *testing.T) {
	r := openReplica(t, vfs.NewMem(), smallSegments(t))
	var run []byte
	for i := range int64(30) {
		run = append(run, batchesAt(t, 1, 5*i+i/20<<32)...)
	}
	mustCopy(t, follow(t, r.Partition, 1), run, 0)
	r = r.crash(t, nil)
	if !bytes.Equal(logBytes(t, r.Partition, 0), run) {
		t.Errorf("%+v\n%s", r.Offsets(), r.node.logs)
	}
}

// A new replica of an emptied log is in sync without a record, and may soon be the only one.
func TestFirstOffsetOfANewReplicaSurvivesACrash(t *testing.T) {
	r := openReplica(t, vfs.NewMem(), smallSegments(t))
	must(t, follow(t, r.Partition, 1).Restart(102, start))
	r = r.crash(t, nil)
	if r.Offsets().End != 102 {
		t.Errorf("%+v\n%s", r.Offsets(), r.node.logs)
	}
}

// Neither retention, compaction nor a restart passes the high watermark that the leader has told.
func TestFollowerStaysBelowTheHighWatermark(t *testing.T) {
	cfg := compactedTopic(t, 300, "cleanup.policy", "compact,delete", "retention.bytes", "0")
	r := openReplica(t, vfs.NewMem(), cfg)
	f := follow(t, r.Partition, 1)
	for offset := int64(0); offset < 60; offset += 2 {
		mustCopy(t, f, batchesAt(t, 1, offset), 20)
	}
	d, _, err := r.findDirty(start)
	must(t, err)
	must(t, r.applyRetention(start))
	r.node.close()
	o := openReplica(t, r.disk, cfg).Offsets()
	if d.to == 0 || d.to > 20 || o.Start == 0 || o.Start > 20 || o.HW != 20 || o.End != 60 {
		t.Errorf("cleanable up to %d, then %+v", d.to, o)
	}
}

// A cut that meets a full disk changes nothing, and succeeds once there is space.
func TestCutOnAFullDisk(t *testing.T) {
	r := openReplica(t, vfs.NewMem(), smallSegments(t))
	leadWithISR(t, r.Partition, 1, 1)
	appendRandom(t, r.Partition, rand.New(rand.NewPCG(1, 1)), 40)
	must(t, r.sync(true))
	must(t, r.node.checkpointAll())
	f := follow(t, r.Partition, 2)
	before := logBytes(t, r.Partition, 0)
	r.faults.set(func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite {
			return syscall.ENOSPC
		}
		return nil
	})
	wantCode(t, f.Truncate(10, start), kerr.KafkaStorageError)
	wantCode(t, f.Restart(999, start), kerr.KafkaStorageError)
	if !bytes.Equal(logBytes(t, r.Partition, 0), before) {
		t.Error("the log has changed")
	}
	r.checkDerived(t, true, "full")
	r.faults.set(nil)
	must(t, f.Truncate(30, start))
	points, err := logdir.ReadOffsets(r.disk, "/data/"+logdir.RecoveryPointFile)
	must(t, err)
	if points[r.key] >= r.Offsets().End {
		t.Errorf("recovery points %v at %+v", points, r.Offsets())
	}
	r.checkDerived(t, true, "cut")
}

// A cut may shorten the transaction index that a consumer of the follower is searching.
func TestReadDuringACut(t *testing.T) {
	cfg := smallSegments(t)
	leader := openReplica(t, vfs.NewMem(), cfg)
	r := openReplica(t, vfs.NewMem(), cfg)
	for i := range int32(12) {
		leadWithISR(t, leader.Partition, 1, []int32{1, 2}[:1+min(i, 1)]...) // commits the first
		mustAppend(t, leader.Partition, spec{pid: 2, txn: true, seq: i})
		endTxn(t, leader.Partition, 2, 0, false)
	}
	r.catchUp(t, leader.Partition)
	f := follow(t, r.Partition, 2)
	var cut atomic.Bool
	r.faults.set(func(op vfs.Op) error {
		if op.Kind == vfs.OpRead && strings.HasSuffix(op.Name, ".txnindex") && !cut.Swap(true) {
			r.faults.mu.Unlock() // the cut needs the disk too
			defer r.faults.mu.Lock()
			must(t, f.Truncate(2, start))
		}
		return nil
	})
	req := ReadRequest{Isolation: ReadCommitted, CurrentLeaderEpoch: 2, AnyReplica: true}
	_, res, err := read(t, r.Partition, req)
	if err != nil || len(res.Aborted) != 1 || !cut.Load() {
		t.Errorf("aborted %v, cut %v: %v", res.Aborted, cut.Load(), err)
	}
}

func openTwoDirs(t *testing.T, fsys vfs.FS, epoch int64) *LogDirs {
	t.Helper()
	d, err := OpenLogDirs(Options{
		FS: fsys, NodeID: 1, Config: brokerConfig(t), BrokerEpoch: func() int64 { return epoch },
	}, []string{"/a", "/b"}, start)
	must(t, err)
	return d
}

func createIn(t *testing.T, d *LogDirs, dir int) *Partition {
	t.Helper()
	p, err := d.Create(d.IDs()[dir], "t", protocol.UUID{1}, 0, topicConfig(t), start)
	must(t, err)
	return p
}

// A follower that overwrites records while it moves to another directory arrives with the new ones.
func TestMoveOfATruncatingFollower(t *testing.T) {
	copied := make(chan struct{})
	overwritten := make(chan struct{})
	var once atomic.Bool
	d := openTwoDirs(t, vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
		if op.Kind == vfs.OpSync && strings.Contains(op.Name, logdir.FutureSuffix) &&
			!once.Swap(true) {
			close(copied)
			<-overwritten
		}
		return nil
	}), 1)
	defer d.Close()
	p := createIn(t, d, 0)
	f := follow(t, p, 2)
	mustCopy(t, f, batchesAt(t, 1, 0, 2, 4), 0)
	go func() {
		defer close(overwritten)
		<-copied
		_ = f.Truncate(2, start)
		_, _ = f.Append(Fetched{Records: batchesAt(t, 2, 2, 4, 6)}, start)
	}()
	moved, err := d.Move(context.Background(), p, d.IDs()[1], start)
	must(t, err)
	want := append(batchesAt(t, 1, 0), batchesAt(t, 2, 2, 4, 6)...)
	if !bytes.Equal(logBytes(t, moved, 0), want) {
		t.Errorf("the copy has stale records: %+v", moved.Offsets())
	}
}

// The previous epoch asserts that no record is lost. A loss or a crash voids it until the node has
// registered again, however often it is stopped cleanly before that.
func TestPreviousEpochAfterALoss(t *testing.T) {
	const marker = "/b/" + logdir.CleanShutdownFile
	const segment = "/b/t-0/00000000000000000000.log"
	for name, c := range map[string]struct {
		lose    func(*vfs.Mem) error
		damaged bool
	}{
		"nothing":   {},
		"successor": {lose: func(m *vfs.Mem) error { return m.RemoveAll("/b/t-0") }},
		"crash":     {lose: func(m *vfs.Mem) error { return m.Remove(marker) }},
		"directory": {lose: func(m *vfs.Mem) error { return m.RemoveAll("/b/t-0") }},
		"segment":   {func(m *vfs.Mem) error { return m.Remove(segment) }, true},
		"segment and manifest": {lose: func(m *vfs.Mem) error {
			must(t, m.Remove("/b/"+logdir.ManifestFile))
			return writeFile(m, segment, batchesAt(t, 1, 0))
		}},
	} {
		disk := vfs.NewMem()
		want := int64(7)
		d := openTwoDirs(t, disk, 7)
		if name == "successor" { // of a replica whose -delete directory is still there
			mustCopy(t, follow(t, createIn(t, d, 1), 1), batchesAt(t, 1, 0), 2)
			must(t, d.Release("t", 0, false))
		}
		mustCopy(t, follow(t, createIn(t, d, 1), 1), batchesAt(t, 1, 0, 2), 4)
		must(t, d.Close())
		if c.lose != nil {
			must(t, c.lose(disk))
			want = -1
		}
		for _, epoch := range []int64{0, -1, 9} {
			d = openTwoDirs(t, disk, epoch)
			if d.PreviousEpoch() != want {
				t.Errorf("%s: previous epoch %d", name, d.PreviousEpoch())
			}
			if epoch == 9 {
				p := createIn(t, d, 1)
				must(t, d.DiscardDamaged(p))
				if again := createIn(t, d, 1); (again != p) != c.damaged || again.Err() != nil {
					t.Errorf("%s: replaced: %v, %v", name, again != p, again.Err())
				}
			}
			must(t, d.Close())
		}
		d = openTwoDirs(t, disk, 0)
		if d.PreviousEpoch() != 9 {
			t.Errorf("%s: previous epoch %d after a registration", name, d.PreviousEpoch())
		}
		must(t, d.Close())
	}
}

func TestMirrorCutEndsWithABatch(t *testing.T) {
	for cut, want := range map[int64]int64{0: 0, 2: 0, 5: 5, 6: 5, 10: 5, 12: 12, 14: 12} {
		r := openReplica(t, vfs.NewMem(), smallSegments(t))
		mustCopy(t, follow(t, r.Partition, 1), batchesAt(t, 1, 3, 10, 15), 0)
		must(t, r.Mirror().Cut(cut, 1, 2, start))
		if end := r.Offsets().End; end != want {
			t.Errorf("cut at %d: the log ends at %d, want %d", cut, end, want)
		}
	}
}

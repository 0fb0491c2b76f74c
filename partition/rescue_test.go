package partition

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

const doubtfulDir = "/data/" + logdir.TruncatedDir

// copiesIn returns the batches of each copy in dir.
func copiesIn(t *testing.T, fsys vfs.FS, dir string) (copies [][]byte) {
	t.Helper()
	entries, _ := fsys.ReadDir(dir)
	for _, e := range entries {
		if !logdir.IsTruncatedName(e.Name()) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		_, err := logdir.ReadTopicID(fsys, path)
		must(t, err)
		var batches []byte
		for _, name := range listDir(t, fsys, path) {
			if filepath.Ext(name) == log.ExtLog {
				batches = append(batches, readFile(t, fsys, filepath.Join(path, name))...)
			}
		}
		copies = append(copies, batches)
	}
	return copies
}

func (r *replicaOnDisk) wantCopies(t *testing.T, dir string, want ...[]byte) {
	t.Helper()
	if got := copiesIn(t, r.disk, dir); !slices.EqualFunc(got, want, bytes.Equal) {
		t.Fatalf("%s has %d copies that differ from the %d expected\n%s",
			dir, len(got), len(want), r.node.logs)
	}
}

// withForty returns a replica with the offsets 0 to 39 of epoch 1 in several segments. They and the
// high watermark are durable.
func withForty(t *testing.T, highWatermark int64) *replicaOnDisk {
	r := openReplica(t, vfs.NewMem(), smallSegments(t))
	f := follow(t, r.Partition, 1)
	for offset := int64(0); offset < 40; offset += 2 {
		mustCopy(t, f, batchesAt(t, 1, offset), highWatermark)
	}
	must(t, r.sync(true))
	must(t, r.node.checkpointAll())
	return r
}

// The replica has the offsets 4 to 39, which are committed up to 30.
func TestOnlyLostCommittedRecordsRaiseAnAlarm(t *testing.T) {
	const none = noCopy
	align := func(tier TierRange) func(*Follower) error {
		return func(f *Follower) error { return f.p.Tier().Align(tier, 3, start) }
	}
	inGap := func(gap int64) func(*Follower) error {
		return func(f *Follower) error { return f.DivergedInGap(EpochEnd{1, 10}, gap, start) }
	}
	beforeEnd := func(end, gap int64) func(*Follower) error {
		return func(f *Follower) error { return f.DivergedInGap(EpochEnd{0, end}, -gap, start) }
	}
	afterPromotion := func(at EpochEnd) func(*Follower) error {
		return func(f *Follower) error {
			f.p.Mirror().PromotedAt(at)
			return f.Truncate(10, start)
		}
	}
	for name, c := range map[string]struct {
		cut             func(*Follower) error
		stray, doubtful int64 // the first offset of the copy
	}{
		"divergence":     {inGap(0), 10, none},
		"shorter leader": {func(f *Follower) error { return f.Truncate(28, start) }, 28, none},
		"within a batch": {func(f *Follower) error { return f.Truncate(29, start) }, 28, none},
		"ends too early": {func(f *Follower) error { return f.Truncate(2, start) }, 4, none},
		"parts too early": {
			func(f *Follower) error { return f.Diverged(EpochEnd{0, 2}, start) }, 4, none,
		},
		"uncommitted":      {func(f *Follower) error { return f.Truncate(30, start) }, none, none},
		"compacted":        {inGap(30), none, 10},
		"partly compacted": {inGap(28), 10, none},
		"compacted before an uncommitted tail": {
			beforeEnd(30, 26), none, 4,
		},
		"compacted before a committed tail": {
			beforeEnd(28, 24), 4, none,
		},
		"deleted": {
			func(f *Follower) error { return f.DropUnmatched(40, start) }, none, none,
		},
		"copied again":     {func(f *Follower) error { return f.Restart(0, start) }, none, none},
		"prefix of a tier": {align(TierRange{0, 50, 2}), none, none},
		"tier's own tail":  {align(TierRange{0, 36, 2}), none, none},
		"another history":  {align(TierRange{0, 20, 2}), 4, none},
		"promotion": {func(f *Follower) error {
			f.p.Mirror().SetCopy(true)
			return f.p.Mirror().Cut(10, 1, 3, start)
		}, none, 10},
		"return after a promotion": {
			func(f *Follower) error { return f.p.Mirror().Cut(10, 1, 3, start) }, none, 10,
		},
		"fetch before the promotion's cut": {afterPromotion(EpochEnd{1, 10}), none, 10},
		"below the promotion's cut":        {afterPromotion(EpochEnd{1, 12}), 10, none},
		"written after the promotion":      {afterPromotion(EpochEnd{0, 10}), 10, none},
		"mirror's new leader": {func(f *Follower) error {
			f.p.Mirror().SetCopy(true)
			f.p.Mirror().Mark(2)
			return f.Truncate(10, start)
		}, none, 10},
		"mirror": {func(f *Follower) error {
			f.p.Mirror().SetCopy(true)
			return f.Truncate(10, start)
		}, none, none},
	} {
		t.Run(name, func(t *testing.T) { checkAlarm(t, c.cut, c.stray, c.doubtful) })
	}
}

const noCopy = -1

// checkAlarm truncates a log with 30 committed records, and expects copies from the given offsets.
func checkAlarm(t *testing.T, cut func(*Follower) error, stray, doubtful int64) {
	r := withForty(t, 30)
	_, err := follow(t, r.Partition, 1).Append(Fetched{HW: 30, LogStart: 4}, start)
	must(t, err)
	want := map[int64][][]byte{}
	for _, from := range []int64{4, 10, 28} {
		want[from] = [][]byte{logBytes(t, r.Partition, from)}
	}
	must(t, cut(follow(t, r.Partition, 2)))
	if o := r.Offsets(); o.Start == 4 && o.End == 40 {
		t.Error("nothing was removed")
	}
	r.wantCopies(t, "/data", want[stray]...)
	r.wantCopies(t, doubtfulDir, want[doubtful]...)
	records := int64(0)
	if stray != noCopy {
		records = 30 - stray
	}
	warned := strings.Contains(r.node.logs.String(), "lacks committed records")
	if got := r.node.copies.records.Load(); got != records || warned != (records > 0) {
		t.Errorf("counted %d records, want %d; warned: %v", got, records, warned)
	}
}

// The leader has copied a compacted log, which has no record of the follower's last epoch.
func TestCompactedEpochIsNoLoss(t *testing.T) {
	for _, last := range []int32{1, 2} {
		leader := openReplica(t, vfs.NewMem(), smallSegments(t))
		mustCopy(t, follow(t, leader.Partition, 3),
			slices.Concat(batchesAt(t, 1, 0), batchesAt(t, 3, 10)), 12)
		leadWithISR(t, leader.Partition, 4, 1)
		r := openReplica(t, vfs.NewMem(), smallSegments(t))
		mustCopy(t, follow(t, r.Partition, 2),
			slices.Concat(batchesAt(t, 1, 0), batchesAt(t, last, 2, 4)), 6)
		r.fetchFrom(t, leader.Partition, 500)
		if end := r.Offsets().End; end != 2 {
			t.Errorf("epoch %d: the log ends at %d", last, end)
		}
		r.wantCopies(t, "/data")
	}
}

// The replica is killed or loses power before each operation of a truncation, and repeats it. The
// records are then in a whole copy, and there is another only if the crash has shortened the log.
func TestCrashAtEachOperationOfARescue(t *testing.T) {
	for dir, highWatermark := range map[string]int64{"/data": 30, doubtfulDir: 10} {
		r := withForty(t, highWatermark).crash(t, nil)
		want := logBytes(t, r.Partition, 10)
		f := follow(t, r.Partition, 2)
		rng := rand.New(rand.NewPCG(1, 2))
		var mu sync.Mutex
		var disks []*vfs.Mem
		clone := func(op vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if op.Kind.Changes() {
				disks = append(disks, r.disk.Clone(), r.disk.CrashClone(nil),
					r.disk.CrashClone(rng))
			}
			return nil
		}
		r.faults.set(clone)
		must(t, f.Truncate(10, start))
		r.node.Abandon()
		r.faults.set(nil)
		for i, disk := range append(disks, r.disk.CrashClone(nil)) {
			r := openReplica(t, disk, r.node.topic)
			end := r.Offsets().End
			if end > 10 {
				must(t, follow(t, r.Partition, 2).Truncate(10, start))
			}
			r = r.crash(t, rng)
			isWhole := func(b []byte) bool { return bytes.Equal(b, want) }
			all := append(copiesIn(t, r.disk, "/data"), copiesIn(t, r.disk, doubtfulDir)...)
			if !slices.ContainsFunc(copiesIn(t, r.disk, dir), isWhole) || len(all) > 2 ||
				len(all) > 1 && (end == 40 || end == 10) {
				t.Fatalf("%s, crash %d: the log ended at %d, %d copies", dir, i, end, len(all))
			}
			if n := r.node.countStrayCopies(); (n > 0) != (dir == "/data") {
				t.Fatalf("%s, crash %d: the gauge is %d", dir, i, n)
			}
			r.node.Abandon()
		}
	}
}

func TestStartRemovesAnUnfinishedRescue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withForty(t, 30)
		before := listDir(t, r.disk, "/data")
		var killed *vfs.Mem
		r.faults.set(func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && killed == nil {
				killed = r.disk.Clone()
			}
			return nil
		})
		must(t, follow(t, r.Partition, 2).Truncate(10, start))
		r = openReplica(t, killed, r.node.topic)
		unfinished := len(listDir(t, killed, "/data")) - len(before)
		time.Sleep(2 * time.Minute)
		if after := listDir(t, killed, "/data"); unfinished != 1 || !slices.Equal(after, before) {
			t.Errorf("%d unfinished copies, then %v", unfinished, after)
		}
	})
}

// The disk is full from the start, or becomes so at each write. The truncation waits, and leaves
// nothing behind but a whole copy.
func TestFullDiskDelaysARescue(t *testing.T) {
	for n := 0; ; n++ {
		r := withForty(t, 30)
		want := logBytes(t, r.Partition, 10)
		f := follow(t, r.Partition, 2)
		writes := 0
		r.faults.set(func(op vfs.Op) error {
			if op.Kind != vfs.OpWrite || n == 0 && !strings.Contains(op.Name, logdir.DeleteSuffix) {
				return nil
			}
			writes++
			if writes >= n {
				return syscall.ENOSPC
			}
			return nil
		})
		if n == 0 {
			r.disk.SetCapacity(rescueReserve)
		}
		err := f.Truncate(10, start)
		if err == nil && n > 2 {
			return
		}
		wantCode(t, err, kerr.KafkaStorageError)
		names := fmt.Sprint(listDir(t, r.disk, "/data"))
		if r.Err() != nil || r.Offsets().End != 40 || n == 0 && writes > 0 ||
			strings.Contains(names, logdir.DeleteSuffix) {
			t.Fatalf("write %d: %v, %+v, %s, %d writes", n, r.Err(), r.Offsets(), names, writes)
		}
		r.faults.set(nil)
		r.disk.SetCapacity(0)
		must(t, f.Truncate(10, start))
		r.wantCopies(t, "/data", want)
		r.wantCopies(t, doubtfulDir)
		if got := r.node.copies.records.Load(); got != 20 {
			t.Errorf("write %d: counted %d records", n, got)
		}
		r.node.Abandon()
	}
}

func TestFullDiskSkipsADoubtfulRescue(t *testing.T) {
	r := withForty(t, 10).crash(t, nil)
	r.disk.SetCapacity(rescueReserve)
	must(t, follow(t, r.Partition, 2).Truncate(10, start))
	r.wantCopies(t, doubtfulDir)
}

// The replica may lead while its records are being copied. It then keeps them, and drops the copy.
func TestElectionDuringARescue(t *testing.T) {
	r := withForty(t, 30)
	before := listDir(t, r.disk, "/data")
	f := follow(t, r.Partition, 2)
	var once sync.Once
	r.faults.set(func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite {
			once.Do(func() { leadWithISR(t, r.Partition, 3, 1) })
		}
		return nil
	})
	wantCode(t, f.Truncate(10, start), kerr.FencedLeaderEpoch)
	if after := listDir(t, r.disk, "/data"); r.Offsets().End != 40 || !slices.Equal(after, before) {
		t.Errorf("%+v, %v", r.Offsets(), after)
	}
}

func TestDoubtfulCopyIsQuietAndGoesAway(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *replicaOnDisk) *replicaOnDisk{
		"expiry": func(t *testing.T, r *replicaOnDisk) *replicaOnDisk { return r },
		"restart": func(t *testing.T, r *replicaOnDisk) *replicaOnDisk {
			r.node.close()
			return openReplica(t, r.disk, r.node.topic)
		},
		"deletion": nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			r := withForty(t, 10).crash(t, nil)
			want := logBytes(t, r.Partition, 10)
			f := follow(t, r.Partition, 2)
			must(t, f.Truncate(10, start))
			mustCopy(t, f, batchesAt(t, 2, 10, 12), 10)
			must(t, f.Truncate(12, start)) // This process knows that it was not committed.
			logs := r.node.logs.String()
			if strings.Count(logs, doubtfulDir) != 1 || strings.Contains(logs, "WARN") {
				t.Errorf("%s: %s", name, logs)
			}
			time.Sleep(doubtfulLifetime - time.Hour)
			r.wantCopies(t, "/data")
			r.wantCopies(t, doubtfulDir, want)
			if end == nil {
				must(t, r.node.Delete("t", 0))
			} else {
				r = end(t, r)
				time.Sleep(time.Minute)
				r.wantCopies(t, doubtfulDir, want)
				time.Sleep(time.Hour)
			}
			synctest.Wait()
			if _, err := r.disk.Stat(doubtfulDir); !isNotExist(err) {
				t.Errorf("%s: the directory remains: %v", name, err)
			}
		})
	}
}

package topology

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/tests/brokertest"
	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// eachStore runs test in a bubble, for snapshots and for tables on disk.
func eachStore(t *testing.T, test func(t *testing.T, o Options, file string)) {
	for _, kind := range []string{"snapshot", "db"} {
		t.Run(kind, func(t *testing.T) {
			o := Options{Dir: t.TempDir(), OnDisk: kind == "db"}
			synctest.Test(t, func(t *testing.T) {
				test(t, o, filepath.Join(o.Dir, "app-count", "0."+kind))
			})
		})
	}
}

// runLane counts words in a new worker, and stops it.
func runLane(t *testing.T, f *fakeTransport, o Options, words string) *rig {
	t.Helper()
	f.send(words)
	r := newRig(t, f, o, Whole, countKeys).begin(t)
	r.after(time.Second)
	check(t, r.stop())
	return r
}

func TestRestartReadsOnlyWhatItsFileLacks(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, o Options, _ string) {
		f := newFakeTransport()
		runLane(t, f, o, "a b c")
		equal(t, runLane(t, f, o, "a").stats.load().restored, 2) // the progress and the claim
		runLane(t, f, Options{}, "a")
		equal(t, runLane(t, f, o, "a").stats.load().restored, 5)
		equal(t, f.committed("a"), "4")
	})
}

func TestDamagedFileIsRebuiltFromTheLog(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, o Options, file string) {
		f := newFakeTransport()
		runLane(t, f, o, "apple")
		writeFile(t, file, bytes.ReplaceAll(readFile(t, file), []byte("apple"), []byte("ample")))
		equal(t, runLane(t, f, o, "apple").log.Count("damaged"), 1)
		writeFile(t, file, []byte("garbage"))
		runLane(t, f, o, "apple")
		equal(t, f.committed("apple"), "3")
	})
}

func TestFileThatMissedATombstoneIsRebuilt(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, o Options, _ string) {
		f := newFakeTransport()
		runLane(t, f, o, "a")
		runLane(t, f, Options{}, "-a b")
		f.log = slices.DeleteFunc(f.log, func(r lane.Record) bool { return string(r.Key) == "a" })
		runLane(t, f, o, "a")
		equal(t, f.committed("a"), "1")
	})
}

func TestSnapshotOfAnotherLogIsIgnored(t *testing.T) {
	for _, position := range []table.Position{{LogID: "other", Next: 1}, {LogID: "L", Next: 99}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeTransport()
			o := Options{Dir: t.TempDir()}
			runLane(t, f, o, "")
			var memory table.Memory
			position.Progress = `{"keys":1}`
			memory.Apply([]table.Change{{Key: "a", Value: []byte("7")}}, position)
			check(t, memory.Save(filepath.Join(o.Dir, "app-count", "0.snapshot")))
			runLane(t, f, o, "a")
			equal(t, f.committed("a"), "1")
		})
	}
}

// addKeys returns a commit function that adds n keys for each batch.
func addKeys(n, valueBytes int) func(*Tx[string], Batch[string]) error {
	return func(tx *Tx[string], _ Batch[string]) error {
		for i := range n {
			tx.Put(strconv.Itoa(int(tx.ID)*n+i), strings.Repeat("v", valueBytes))
		}
		return nil
	}
}

func TestRunningLaneSavesCommittedStateAtIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeTransport()
		o := Options{Dir: t.TempDir()}
		const latency = 3 * time.Second
		f.delay = func() { time.Sleep(latency) }
		r := newRig(t, f, o, Whole, addKeys(minSnapshotRecords, 1)).begin(t)
		savedAfter := func(d time.Duration) int64 {
			r.after(d)
			memory, err := table.Load(filepath.Join(o.Dir, "app-count", "0.snapshot"))
			check(t, err)
			_, size := memory.State()
			return size.Keys / minSnapshotRecords
		}
		for _, want := range []int64{1, 1, 2} { // the second snapshot falls within commit 3
			f.send("a")
			equal(t, savedAfter(latency), want)
		}
		equal(t, savedAfter(snapshotInterval), 3)
	})
}

func TestBusyLaneSavesSoonerUnlessItsTableIsLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(&Options{Dir: t.TempDir()}, "log", 0, slog.Default())
		defer s.close()
		var position table.Position
		delay := func(records int64, valueBytes int) time.Duration {
			began := time.Now()
			for range 2 { // the first half schedules an ordinary snapshot
				position.Next += records / 2
				s.openMemory().Apply([]table.Change{{Value: make([]byte, valueBytes)}}, position)
				s.snapshotDue()
			}
			<-s.snapshotDue()
			s.snapshot()
			synctest.Wait()
			return time.Since(began)
		}
		delay(busyRecords, 1)
		equal(t, delay(busyRecords, 1), busyInterval)
		equal(t, delay(busyRecords-2, 1), snapshotInterval)
		equal(t, delay(busyRecords, (busyRecords+1)*busyBytesPerRecord), snapshotInterval)
	})
}

// Snapshots are optional. A table on disk is not.
func TestUnusableLaneDirectory(t *testing.T) {
	eachStore(t, func(t *testing.T, o Options, file string) {
		writeFile(t, filepath.Dir(file), nil)
		f := newFakeTransport()
		if o.OnDisk {
			wantError(t, newRig(t, f, o, Whole, countKeys).begin(t).stop(), "Options.Dir")
			return
		}
		equal(t, runLane(t, f, o, "a").log.Count("cannot save the table"), 1)
		equal(t, f.committed("a"), "1")
	})
}

func TestReadOnlyDirIsRefused(t *testing.T) {
	dir := t.TempDir()
	check(t, os.Chmod(dir, 0o500))
	if os.Mkdir(filepath.Join(dir, "probe"), 0o700) == nil {
		t.Skip("permissions do not bind this user")
	}
	wantError(t, runOffline(t, "app", Options{Dir: dir}, defineCount), "Options.Dir")
}

func TestTableOnDiskStaysOutOfTheHeap(t *testing.T) {
	slow(t)
	if brokertest.Race {
		t.Skip("measures memory")
	}
	const (
		batches    = 128
		keys       = 1000
		valueBytes = 1000
	)
	s := newSiteOn(t, startBroker(t), 1)
	s.send(0, strings.Repeat("a ", batches))
	for _, phase := range []string{"writing", "restoring"} {
		before := liveHeap()
		p := s.start(Options{Records: 1, OnDisk: true, Dir: t.TempDir()}, func(t *Topology) {
			Stage(t, "count", s.in, Whole, addKeys(keys, valueBytes))
		})
		p.wantMetric("table_keys", batches*keys)
		grown := liveHeap() - before
		t.Log(phase, "kept", grown, "bytes")
		if grown > batches*keys*valueBytes/4 {
			t.Error("that is more than a quarter of the table")
		}
		p.stop()
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

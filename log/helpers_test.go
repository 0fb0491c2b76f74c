package log

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/internal/vfs"
	"oncelog/protocol"
)

var clock = time.UnixMilli(1_700_000_000_000)

// eachSeed runs a single-goroutine test in parallel with several seeds. Quick runs and runs with
// the race detector, which has nothing to find here, use an eighth of the seeds.
func eachSeed(t *testing.T, seeds int, test func(t *testing.T, seed int)) {
	t.Helper()
	if !testenv.Exhaustive() || testenv.Race || testing.Short() {
		seeds = max(1, seeds/8)
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			test(t, seed)
		})
	}
}

// faultStride is the distance between the operations at which a search injects a crash or a fault.
var faultStride = testenv.Size(5, 1)

// noSyncFS skips fsyncs, for tests that simulate no crash.
type noSyncFS struct{ vfs.FS }

func (u noSyncFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := u.FS.OpenFile(name, flag, perm)
	return noSyncFile{f}, err
}

func (noSyncFS) SyncDir(string) error { return nil }

type noSyncFile struct{ vfs.File }

func (noSyncFile) Sync() error { return nil }

func seeded(seed int) *rand.Rand { return rand.New(rand.NewPCG(uint64(seed), 7)) }

// makeBatch returns a batch of about the given size with n records. Their timestamps count up from
// ts, or are absent if ts is -1.
func makeBatch(t testing.TB, base int64, n int, ts int64, bytes int) protocol.Batch {
	t.Helper()
	records := make([]protocol.Record, n)
	for i := range records {
		records[i] = protocol.Record{
			TimestampDelta: int64(i), Value: make([]byte, max(1, (bytes-61)/n-8)),
		}
		for k := range records[i].Value {
			records[i].Value[k] = byte(base) + byte(k)
		}
		if ts < 0 {
			records[i].TimestampDelta = 0
		}
	}
	b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
		BaseOffset: base, LeaderEpoch: 3, BaseTimestamp: ts,
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}, records)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// newMem returns an in-memory file system with a durable directory /p.
func newMem(t testing.TB) *vfs.Mem {
	t.Helper()
	m := vfs.NewMem()
	m.SetClock(func() time.Time { return clock })
	if err := m.MkdirAll("/p", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := m.SyncDir("/"); err != nil {
		t.Fatal(err)
	}
	return m
}

func mustOpen(t testing.TB, fsys vfs.FS, s Settings, r Recovery) (*Log, Report) {
	t.Helper()
	l, report, err := tryOpen(fsys, s, r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Abandon)
	return l, report
}

func mustAppend(t testing.TB, l *Log, b protocol.Batch) Appended {
	t.Helper()
	a, err := l.Append(b, clock)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// fill appends count batches of random sizes and returns them.
func fill(t testing.TB, l *Log, rng *rand.Rand, count, maxBytes int) []protocol.Batch {
	t.Helper()
	var list []protocol.Batch
	for range count {
		b := makeBatch(t, l.End(), 1+rng.IntN(5), clock.UnixMilli()+rng.Int64N(10_000),
			70+rng.IntN(maxBytes))
		mustAppend(t, l, b)
		list = append(list, b)
	}
	return list
}

// collect returns all batches starting at offset from.
func collect(t testing.TB, l *Log, from int64) []protocol.Batch {
	t.Helper()
	var list []protocol.Batch
	for b, err := range l.Batches(from) {
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, slices.Clone(b))
	}
	return list
}

func checkBatches(t testing.TB, got, want []protocol.Batch) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%d batches, want %d", len(got), len(want))
	}
	for i := range got {
		if !bytes.Equal(got[i], want[i]) {
			t.Fatalf("batch %d: %+v, want %+v", i, got[i].Header(), want[i].Header())
		}
	}
}

// copyToMem copies the segment files of a real directory into /p.
func copyToMem(t testing.TB, m *vfs.Mem, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if !isSegmentFile(e.Name()) {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		put(t, m, "/p/"+e.Name(), data)
	}
}

func put(t testing.TB, m vfs.FS, name string, data []byte) {
	t.Helper()
	f, err := m.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(data, 0); err != nil {
		t.Fatal(err)
	}
}

func get(t testing.TB, m vfs.FS, name string) []byte {
	t.Helper()
	data, err := vfs.ReadFile(m, name, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func list(t testing.TB, m vfs.FS) []string {
	t.Helper()
	entries, err := m.ReadDir("/p")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// checkFiles compares /p with the segment files of a real directory, ignoring .deleted files.
func checkFiles(t testing.TB, m vfs.FS, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for _, e := range entries {
		if isSegmentFile(e.Name()) {
			want = append(want, e.Name())
		}
	}
	got := slices.DeleteFunc(list(t, m), func(n string) bool {
		return strings.HasSuffix(n, SuffixDeleted)
	})
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("files %v, want %v", got, want)
	}
	for _, name := range want {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if got := get(t, m, "/p/"+name); !bytes.Equal(got, data) {
			t.Errorf("%s: %d bytes %x, want %d bytes %x",
				name, len(got), head(got), len(data), head(data))
		}
	}
}

// isSegmentFile reports whether Log manages the named file.
func isSegmentFile(name string) bool {
	ext := filepath.Ext(name)
	return ext == ExtLog || ext == ExtIndex || ext == ExtTimeIndex
}

func head(b []byte) []byte { return b[:min(len(b), 96)] }

// background runs steps in loops, concurrently with a test.
type background struct {
	stopped atomic.Bool
	running sync.WaitGroup
}

// repeat calls step on a new goroutine until it fails or stop is called.
func (b *background) repeat(t *testing.T, step func() error) {
	t.Cleanup(b.stop)
	b.running.Go(func() {
		for !b.stopped.Load() {
			if err := step(); err != nil {
				t.Error(err)
				return
			}
		}
	})
}

func (b *background) stop() {
	b.stopped.Store(true)
	b.running.Wait()
}

// tryOpen opens the log in /p.
func tryOpen(fsys vfs.FS, s Settings, r Recovery) (*Log, Report, error) {
	return Open(fsys, "/p", Options{Settings: s}, r, clock)
}

package log

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"oncelog/internal/vfs"
)

func newLogs(t *testing.T, fsys vfs.FS, files *FileCache, n int) (logs []*Log) {
	t.Helper()
	for i := range n {
		dir := fmt.Sprintf("/p/%d", i)
		if err := fsys.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		logs = append(logs, New(fsys, dir, Options{Files: files}, 0, clock))
	}
	return logs
}

// TestAppendsWaitOnlyAtTheDescriptorLimit blocks every fsync while more and more logs are written.
func TestAppendsWaitOnlyAtTheDescriptorLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			cached = 8
			kept   = 100
		)
		disk := make(chan struct{})
		fsys := vfs.Inject(newMem(t), func(op vfs.Op) error {
			if op.Kind == vfs.OpSync {
				<-disk
			}
			return nil
		})
		files := NewFileCache(fsys, cached)
		files.KeepUnsynced(kept)
		defer files.Close()
		logs := newLogs(t, fsys, files, 1000)
		batch := makeBatch(t, 0, 1, 1000, 100)
		var appended atomic.Int32
		go func() {
			for _, l := range logs {
				if _, err := l.Append(batch, clock); err != nil || files.Open() > cached+kept {
					t.Errorf("%d files open, error %v", files.Open(), err)
				}
				appended.Add(1)
			}
		}()
		synctest.Wait()
		if n := appended.Load(); n != cached+kept {
			t.Errorf("%d appends without an fsync, want %d", n, cached+kept)
		}
		close(disk)
		synctest.Wait()
		files.CloseIdle()
		files.CloseIdle()
		if n := appended.Load(); int(n) != len(logs) || files.Open() != 0 {
			t.Errorf("%d appends, %d idle files open", n, files.Open())
		}
	})
}

// TestSyncReportsLossWhileFilesAreClosed races appends and syncs with eviction and idle closing.
func TestSyncReportsLossWhileFilesAreClosed(t *testing.T) {
	m := newMem(t)
	files := NewFileCache(m, 2)
	files.KeepUnsynced(4)
	defer files.Close()
	var writers sync.WaitGroup
	for _, l := range newLogs(t, m, files, 64) {
		writers.Go(func() {
			for offset := range int64(20) {
				if _, err := l.Append(makeBatch(t, offset, 1, 1000, 100), clock); err != nil {
					t.Error(err)
				}
				files.CloseIdle()
			}
			lost := m.FailWriteback(l.dir.path(0, ExtLog))
			files.CloseIdle()
			if err := l.Sync(l.End()); errors.Is(err, syscall.EIO) != lost {
				t.Errorf("lost: %v, Sync: %v", lost, err)
			}
		})
	}
	writers.Wait()
}

func TestTruncateReportsLostIndexEntries(t *testing.T) {
	m := newMem(t)
	l := newLogs(t, m, nil, 1)[0]
	for offset := range int64(5) {
		mustAppend(t, l, makeBatch(t, offset, 1, 1000, 100))
	}
	if _, err := l.WriteIndexes(); err != nil || !m.FailWriteback(l.dir.path(0, ExtIndex)) {
		t.Fatal("nothing was lost", err)
	}
	if _, err := l.TruncateTo(3, clock); !errors.Is(err, syscall.EIO) {
		t.Error(err)
	}
}

// The disk's watchdog sees each step end. A closed file needs no descriptor, of which there may be
// none left.
func TestWriteOutTakesShortStepsOnAnOpenFile(t *testing.T) {
	for closed, want := range map[bool]string{false: "[writeout writeout]", true: "[]"} {
		var mu sync.Mutex
		var ops []vfs.Kind
		fsys := vfs.Inject(newMem(t), func(op vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			ops = append(ops, op.Kind)
			return nil
		})
		files := NewFileCache(fsys, 8)
		defer files.Close()
		l := newLogs(t, fsys, files, 1)[0]
		mustAppend(t, l, makeBatch(t, 0, 1, 1000, writeOutBytes+2*writeOutTail))
		if closed {
			files.CloseIdle()
			files.CloseIdle()
		}
		ops = nil
		if err := l.WriteOut(); err != nil || fmt.Sprint(ops) != want {
			t.Errorf("closed %t: %v, error %v; want %s", closed, ops, err, want)
		}
	}
}

package partition

import (
	"path/filepath"
	"slices"
	"sync"
	"time"

	"oncelog/log"
	"oncelog/logdir"
)

// Startup summarizes the loading of a node's log directories.
type Startup struct {
	Unclean        bool  // a directory with partitions had no clean-shutdown marker
	Partitions     int   // found, including the offline ones
	Offline        int   // partitions that could not be loaded
	RecoveredBytes int64 // size of the batches that were verified and replayed
	TailsCut       int   // logs whose torn or damaged tail was truncated
	IndexesRebuilt int   // segments below the recovery point with a missing or damaged index
	Took           time.Duration
}

// Startup returns the summary of OpenLogDirs.
func (d *LogDirs) Startup() Startup { return d.startup }

const (
	// openCost is the work of opening a partition, expressed as bytes to scan.
	openCost = 64 << 10
	// progressStep is the number of bytes scanned between two progress reports.
	progressStep = 1 << 20
)

// loadProgress collects the progress and the summary of all log directories during a start.
type loadProgress struct {
	progress func(done, total int64) // may be nil; called under mu, so that done never decreases

	mu          sync.Mutex
	done, total int64
	summary     Startup
}

// A loadTask is one partition's share of a loadProgress. It is owned by the goroutine that loads
// the partition. Partitions opened after the start use a nil task, which counts nothing.
type loadTask struct {
	loading    *loadProgress
	remaining  int64 // work not yet reported as done
	unreported int64
	scanned    int64
}

// addTask adds a partition with the given amount of work.
func (l *loadProgress) addTask(work int64) *loadTask {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total += work
	return &loadTask{loading: l, remaining: work}
}

// count adds the partitions of a loaded directory to the summary.
func (l *loadProgress) count(s *LogDir) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for p := range s.All() {
		l.summary.Unclean = l.summary.Unclean || !s.clean
		l.summary.Partitions++
		if p.Err() != nil {
			l.summary.Offline++
		}
	}
}

// advance reports work as done.
func (t *loadTask) advance(work int64) {
	if t == nil {
		return
	}
	work = min(work, t.remaining)
	t.remaining -= work
	l := t.loading
	l.mu.Lock()
	defer l.mu.Unlock()
	l.done += work
	if l.progress != nil && work > 0 {
		l.progress(l.done, l.total)
	}
}

// scan counts a recovered batch.
func (t *loadTask) scan(bytes int64) {
	if t == nil {
		return
	}
	t.scanned += bytes
	t.unreported += bytes
	if t.unreported >= progressStep {
		t.advance(t.unreported)
		t.unreported = 0
	}
}

// opened adds the recovery of the partition's log to the summary.
func (t *loadTask) opened(r log.Report) {
	if t == nil {
		return
	}
	l := t.loading
	l.mu.Lock()
	defer l.mu.Unlock()
	l.summary.RecoveredBytes += t.scanned
	l.summary.IndexesRebuilt += len(r.Rebuilt)
	if r.Cut != nil {
		l.summary.TailsCut++
	}
}

// bytesToRecover returns the size of a partition's segments, starting with the one that contains
// the recovery point. It ignores errors, which loading the partition will report.
func (s *LogDir) bytesToRecover(k logdir.Key, point int64) (bytes int64) {
	files, _ := s.env.fsys.ReadDir(filepath.Join(s.dir, k.String()))
	for _, f := range slices.Backward(files) {
		base, ext, ok := log.ParseFileName(f.Name())
		if !ok || ext != log.ExtLog {
			continue
		}
		if st, err := f.Info(); err == nil {
			bytes += st.Size()
		}
		if base <= point {
			break
		}
	}
	return bytes
}

package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"oncelog/cluster"
	"oncelog/internal/refusal"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

// ErrInUse is returned for a directory that a running broker has locked.
var ErrInUse = errors.New("a broker is running on it")

// Severity classifies a finding.
type Severity int8

const (
	// Note is not damage. It includes what a running or killed broker has left unfinished.
	Note Severity = iota
	// Warning is damage that the broker repairs at its next start.
	Warning
	// Error is missing or corrupt data that cannot be rebuilt.
	Error
)

func (s Severity) String() string { return [...]string{"note", "warning", "error"}[s] }

// MarshalText implements encoding.TextMarshaler.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// A Finding is one observation of Check about a file or directory.
type Finding struct {
	Severity Severity `json:"severity"`
	Path     string   `json:"path"` // relative to the checked directory
	What     string   `json:"what"`
}

func (f Finding) String() string { return fmt.Sprintf("%s %s: %s", f.Severity, f.Path, f.What) }

// CheckOptions configure Check.
type CheckOptions struct {
	// Live allows checking a directory that a broker is using. Writes in progress are not reported
	// as damage.
	Live bool
	// MetadataDir is the node's metadata directory. The default is the raft subdirectory, if it
	// exists.
	MetadataDir string
	// Progress, if not nil, is called with the bytes read so far and in total. It may be called
	// concurrently.
	Progress func(done, total int64)
	// Found, if not nil, is called with each finding during the check, in the order of the report.
	Found func(Finding)
}

// A CheckReport is the result of Check.
type CheckReport struct {
	Dir        string    `json:"dir"`
	Partitions int       `json:"partitions"`
	Segments   int64     `json:"segments"`
	Batches    int64     `json:"batches"`
	Records    int64     `json:"records"` // markers included
	Bytes      int64     `json:"bytes"`   // of all .log files
	Findings   []Finding `json:"findings"`
}

// Worst returns the highest severity of the findings.
func (r *CheckReport) Worst() Severity {
	worst := Note
	for _, f := range r.Findings {
		worst = max(worst, f.Severity)
	}
	return worst
}

// Check reads a whole log directory and verifies that its files are consistent. It changes nothing.
// Damage is reported as findings, and an error means that the check could not run. The error is
// ErrInUse if a broker holds the directory and Live is not set.
func Check(fsys vfs.FS, dir string, o CheckOptions) (CheckReport, error) {
	c := &checker{fsys: fsys, dir: dir, o: o, report: CheckReport{Dir: dir, Findings: []Finding{}}}
	release, err := c.lock()
	if err != nil {
		return c.report, err
	}
	defer release()
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return c.report, err
	}
	if r := refusal.Read(fsys, dir); r != nil {
		c.reportf(Error, refusal.File, "%v", r)
	}
	c.checkProperties()
	c.checkCleanShutdown()
	c.readCheckpoints()
	c.readMetadata(entries)
	partitions := c.listPartitions(entries)
	for _, p := range partitions {
		c.total += logBytes(fsys, filepath.Join(dir, p.name))
	}
	c.checkPartitions(partitions)
	c.checkMissing(partitions)
	c.report.Bytes = c.done.Load()
	return c.report, nil
}

// A checker holds the state of the check of one log directory.
type checker struct {
	fsys   vfs.FS
	dir    string
	o      CheckOptions
	report CheckReport

	clean       bool // the last shutdown was clean
	image       *cluster.Image
	nodeID      int32                       // -1 if unknown
	directoryID [16]byte                    // zero if unknown
	checkpoints map[string]map[string]int64 // file name -> partition -> offset
	deleted     map[string]bool             // partitions that have a -delete directory
	total       int64
	done        atomic.Int64 // bytes
}

func (c *checker) reportf(s Severity, path, format string, args ...any) {
	c.addFinding(Finding{s, path, fmt.Sprintf(format, args...)})
}

func (c *checker) addFinding(f Finding) {
	c.report.Findings = append(c.report.Findings, f)
	if c.o.Found != nil {
		c.o.Found(f)
	}
}

// lock locks the directory, if it has a lock file, so that no broker starts during the check.
func (c *checker) lock() (release func(), err error) {
	release = func() {}
	st, err := c.fsys.Stat(c.dir)
	if err != nil {
		return nil, err
	}
	if !st.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", c.dir)
	}
	name := filepath.Join(c.dir, logdir.LockFile)
	if _, err := c.fsys.Stat(name); err != nil {
		return release, nil // never used, or a copy
	}
	lock, err := c.fsys.Lock(name)
	switch {
	case err == nil:
		return func() { lock.Close() }, nil
	case c.o.Live, !errors.Is(err, vfs.ErrLocked): // a read-only copy needs no lock
		return release, nil
	}
	return nil, fmt.Errorf("%s: %w", c.dir, ErrInUse)
}

// A partitionDir identifies the directory of a partition.
type partitionDir struct {
	name  string // of the directory
	topic string
	index int32
}

// listPartitions returns the partition directories in sorted order and reports unexpected entries.
func (c *checker) listPartitions(entries []fs.DirEntry) (partitions []partitionDir) {
	c.deleted = map[string]bool{}
	for _, e := range entries {
		name := e.Name()
		topic, index, suffix, ok := logdir.ParseDirName(name)
		switch {
		case !e.IsDir():
			if strings.HasSuffix(name, ".tmp") {
				c.reportf(Note, name, "left by an interrupted write")
			}
		case logdir.IsHiddenDir(c.fsys, c.dir, name), logdir.IsOtherDir(name), c.isMetadata(name):
		case !ok:
			c.reportf(Error, name,
				"not a partition directory: it prevents the broker from starting")
		case suffix == logdir.DeleteSuffix:
			c.deleted[logdir.DirName(topic, index)] = true
			c.reportf(Note, name, "awaits deletion")
		case suffix == logdir.FutureSuffix:
			c.reportf(Note, name, "left by an interrupted move")
		case logdir.IsTruncatedName(name):
			c.reportf(Note, name, "committed records that a replica has truncated")
		case suffix != "":
			c.reportf(Note, name, "stray partition")
		default:
			partitions = append(partitions, partitionDir{name, topic, index})
		}
	}
	slices.SortFunc(partitions, func(a, b partitionDir) int {
		return cmp.Or(strings.Compare(a.topic, b.topic), int(a.index)-int(b.index))
	})
	return partitions
}

// logBytes returns the size of a partition's segments. Errors are left to the partition's check.
func logBytes(fsys vfs.FS, dir string) (total int64) {
	entries, _ := fsys.ReadDir(dir)
	for _, e := range entries {
		if st, err := e.Info(); err == nil && filepath.Ext(e.Name()) == log.ExtLog {
			total += st.Size()
		}
	}
	return total
}

// checkPartitions checks the partitions in parallel and reports their findings in order.
func (c *checker) checkPartitions(partitions []partitionDir) {
	results := make([]chan *partitionCheck, len(partitions))
	next := make(chan int, len(partitions))
	for i := range results {
		results[i] = make(chan *partitionCheck, 1) // the send never blocks
		next <- i
	}
	close(next)
	var workers sync.WaitGroup
	for range min(len(partitions), runtime.GOMAXPROCS(0)) {
		workers.Go(func() {
			for i := range next {
				if c.o.Live {
					results[i] <- c.checkLive(partitions[i])
					continue
				}
				p := newPartitionCheck(c, partitions[i])
				p.run()
				results[i] <- p
			}
		})
	}
	for _, result := range results {
		p := <-result
		for _, f := range p.findings {
			c.addFinding(f)
		}
		c.report.Partitions++
		c.report.Segments += p.counts.segments
		c.report.Batches += p.counts.batches
		c.report.Records += p.counts.records
	}
	workers.Wait()
}

// advance reports n more bytes as read.
func (c *checker) advance(n int64) {
	done := c.done.Add(n)
	if c.o.Progress != nil {
		c.o.Progress(done, c.total)
	}
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) }

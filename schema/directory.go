package schema

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	maxDirEntries     = 2000
	maxDirectoryBytes = 16 << 20

	unread = "the file is still being read; load the page again"
)

var extensions = []string{".avsc", ".proto", ".desc", ".pb", ".binpb", ".protoset"}

// A directory holds the operator's schema files. It compiles them in the background, because all
// together may take longer than a page waits.
type directory struct {
	path    string
	pool    *pool
	readers sync.WaitGroup

	mu      sync.Mutex // held while the files are listed
	current *dirScan
}

// A dirScan is the content of the directory at one time.
type dirScan struct {
	stamp    string    // the names, sizes and times of the files
	deadline time.Time // until which callers wait for it
	cancel   context.CancelFunc
	done     chan struct{}

	mu    sync.Mutex
	files []*source
}

// sources returns the files that are in the directory now.
func (d *directory) sources() []*source {
	r := d.refresh()
	timer := time.NewTimer(time.Until(r.deadline))
	defer timer.Stop()
	select {
	case <-r.done:
	case <-timer.C:
	}
	return r.snapshot()
}

// shorten reduces a limit on time if the caller may already have waited for the current scan.
func (d *directory) shorten(limit time.Duration) time.Duration {
	const spare = 150 * time.Millisecond
	if d == nil {
		return limit
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.current; r != nil && time.Since(r.deadline) < spare/3 {
		return time.Until(r.deadline) + spare
	}
	return limit
}

func (r *dirScan) snapshot() []*source {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.files)
}

// refresh starts a new scan if a file has changed or is due for a retry.
func (d *directory) refresh() *dirScan {
	d.mu.Lock()
	defer d.mu.Unlock()
	names, stamp, err := listSchemas(os.DirFS(d.path))
	stamp += fmt.Sprint(err)
	old := d.current
	if old != nil && old.stamp == stamp && !old.expired() {
		return old
	}
	if old != nil {
		old.cancel()
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &dirScan{
		stamp: stamp, deadline: time.Now().Add(d.pool.allow().processor),
		cancel: cancel, done: make(chan struct{}),
	}
	for _, name := range names {
		r.files = append(r.files, &source{File: File{Name: name, Problem: unread}})
	}
	if err != nil {
		r.files = append(r.files, &source{File: File{Name: d.path, Problem: err.Error()}})
	}
	d.current = r
	d.readers.Go(func() {
		defer close(r.done)
		d.read(ctx, r, names)
	})
	return r
}

func (r *dirScan) expired() bool {
	return time.Since(r.deadline) > 10*idleTimeout &&
		slices.ContainsFunc(r.snapshot(), func(s *source) bool { return s.retry })
}

// read compiles each file alone, and again with its dependencies if it has any. Two versions of a
// schema define the same names, so the files cannot all be compiled together.
func (d *directory) read(ctx context.Context, r *dirScan, names []string) {
	publish := func(i int, s *source) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.files[i] = s
	}
	// Callers stop waiting for the scan at its deadline, so it may block until a decoder is free.
	load := func(s source, needed []document) *source {
		return d.pool.load(ctx, &allowance{idleTimeout, time.Now().Add(idleTimeout)}, s, needed)
	}
	var all []*source
	for i := 0; i < len(names) && ctx.Err() == nil; i++ {
		s := &source{File: File{Name: names[i]}}
		if data, err := readSchema(os.DirFS(d.path), s.Name); err != nil {
			s.Problem = err.Error()
		} else {
			s.document = newDocument(s.Name, "", data)
			s = load(*s, nil)
		}
		all = append(all, s)
		if len(s.standalone.Needs) == 0 {
			publish(i, s)
		}
	}
	usable := newCatalog(slices.DeleteFunc(slices.Clone(all), func(s *source) bool {
		return s.bundle == nil || s.retry
	}))
	for i := 0; i < len(all) && ctx.Err() == nil; i++ {
		if needed := usable.needed(all[i]); len(needed) > 0 {
			publish(i, load(*all[i], needed))
		} else {
			publish(i, all[i])
		}
	}
}

func (d *directory) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current != nil {
		d.current.cancel()
	}
	d.readers.Wait()
}

func readSchema(dir fs.FS, name string) ([]byte, error) {
	if info, err := fs.Stat(dir, name); err == nil && info.Size() > MaxFileBytes {
		return nil, fmt.Errorf("the file has more than %d KiB", MaxFileBytes>>10)
	}
	return fs.ReadFile(dir, name)
}

func listSchemas(dir fs.FS) (names []string, stamp string, err error) {
	var stamps strings.Builder
	entries := 0
	total := int64(0)
	err = fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		entries++
		switch {
		case err != nil && name == ".":
			return err
		case entries > maxDirEntries || total > maxDirectoryBytes:
			return fmt.Errorf("only the first %d files and %d MiB are read",
				maxDirEntries, maxDirectoryBytes>>20)
		case name != "." && strings.HasPrefix(entry.Name(), "."):
			if entry.IsDir() { // such as .git, or Kubernetes' ..data
				return fs.SkipDir
			}
		case slices.Contains(extensions, strings.ToLower(path.Ext(name))):
			if info, err := fs.Stat(dir, name); err == nil && info.Mode().IsRegular() {
				names = append(names, name)
				total += min(info.Size(), MaxFileBytes)
				fmt.Fprintln(&stamps, name, info.Size(), info.ModTime().UnixNano(), info.Mode())
			}
		}
		return nil
	})
	return names, stamps.String(), err
}

package host

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol/report"
)

const (
	probeInterval = 10 * time.Second
	probeBytes    = 4 << 10
	// A directory gets minSyncs within its share of probeTime, but at least one. It gets more while
	// a tenth of that share lasts, so that the page stays quick.
	minSyncs     = 3
	maxSyncs     = 8
	probeTime    = time.Second
	probeTimeout = 4 * time.Second // below the time for which doctor waits for a node
)

// Foreign reports whether the node's data belongs to another user. This process can then tell
// neither whether the node runs, nor whether it could write.
func Foreign(cfg *config.Broker) bool {
	f, err := os.OpenFile(filepath.Join(cfg.LogDirs()[0], logdir.LockFile), os.O_RDWR, 0)
	if err == nil {
		f.Close()
	}
	return errors.Is(err, fs.ErrPermission)
}

// probe returns recent facts about the directories. A disk that hangs holds one goroutine, which
// all callers share.
func (p *Prober) probe(cfg *config.Broker) (dirs []report.HostDir) {
	paths := slices.Clone(cfg.LogDirs())
	if dir := cfg.String("metadata.log.dir"); dir != "" && !slices.Contains(paths, dir) {
		paths = append(paths, dir)
	}
	p.mu.Lock()
	if p.last == nil || !p.last.ended.IsZero() && time.Since(p.last.ended) >= probeInterval {
		p.last = &probeRun{done: make(chan struct{})}
		go p.run(p.last, paths)
	}
	run := p.last
	p.mu.Unlock()
	select {
	case <-run.done:
	case <-time.After(probeTimeout):
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	dirs = slices.Clone(run.dirs)
	if len(dirs) < len(paths) {
		dirs = append(dirs, report.HostDir{
			Path:  paths[len(dirs)],
			Error: "the disk does not answer within " + probeTimeout.String(),
		})
	}
	return dirs
}

// A probeRun is one pass over the directories. Prober.mu guards it.
type probeRun struct {
	dirs  []report.HostDir
	ended time.Time
	done  chan struct{}
}

func (p *Prober) run(run *probeRun, paths []string) {
	defer close(run.done)
	for _, path := range paths {
		dir := probeDir(p.FS, path, probeTime/time.Duration(len(paths)))
		p.mu.Lock()
		run.dirs = append(run.dirs, dir)
		if len(run.dirs) == len(paths) {
			run.ended = time.Now()
		}
		p.mu.Unlock()
	}
}

func probeDir(fsys vfs.FS, path string, limit time.Duration) report.HostDir {
	d := report.HostDir{Path: path}
	entries, err := fsys.ReadDir(path)
	for _, e := range entries {
		if logdir.IsPartitionDir(fsys, path, e) {
			d.Partitions++
		}
		if e.IsDir() && logdir.IsTruncatedName(e.Name()) {
			d.Truncated++
			d.FirstTruncated = cmp.Or(d.FirstTruncated, e.Name())
		}
	}
	// The first start creates a missing directory, on the volume of its nearest ancestor.
	for errors.Is(err, fs.ErrNotExist) && path != filepath.Dir(path) {
		path = filepath.Dir(path)
		_, err = fsys.Stat(path)
	}
	if err == nil {
		d.TotalBytes, d.FreeBytes, err = fsys.Usage(path)
	}
	if err == nil {
		if fsys == vfs.OS {
			describeVolume(path, &d)
		}
		d.SyncMicros, err = timeSyncs(fsys, path, limit)
	}
	if err != nil {
		d.Error = err.Error()
	}
	return d
}

// timeSyncs appends and syncs, as a log does.
func timeSyncs(fsys vfs.FS, dir string, limit time.Duration) (micros []int64, err error) {
	name := filepath.Join(dir, ".doctor-"+rand.Text())
	f, err := fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := fsys.Remove(name); err != nil {
		return nil, err
	}
	block := make([]byte, probeBytes)
	rand.Read(block) // a file system may skip zeros
	began := time.Now()
	for len(micros) == 0 || len(micros) < minSyncs && time.Since(began) < limit ||
		len(micros) < maxSyncs && time.Since(began) < limit/10 {
		if _, err := f.Write(block); err != nil {
			return nil, err
		}
		before := time.Now()
		if err := f.Sync(); err != nil {
			return nil, err
		}
		micros = append(micros, time.Since(before).Microseconds())
	}
	slices.Sort(micros)
	return micros, nil
}

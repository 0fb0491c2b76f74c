package inspect

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

// pinAttempts bounds how often a live check tries to open a consistent set of a partition's files.
const pinAttempts = 100

var errChanged = errors.New("its files changed during every attempt to open them")

// checkLive checks a partition that a broker is using.
func (c *checker) checkLive(part partitionDir) *partitionCheck {
	p := newPartitionCheck(c, part)
	p.runPinned(func() {})
	if !slices.ContainsFunc(p.findings, func(f Finding) bool { return f.Severity > Note }) {
		return p
	}
	// Since the checkpoints were read, the partition may have been compacted for the first time, or
	// deleted and created again. Reading them for every partition would take quadratic time.
	p = newPartitionCheck(c, part)
	p.repeated = true
	id, _ := logdir.ReadTopicID(c.fsys, p.dir)
	p.offsets[logdir.RecoveryPointFile] = p.rereadCheckpoints()
	p.runPinned(func() { p.rereadCheckpoints() })
	if now, _ := logdir.ReadTopicID(c.fsys, p.dir); now != id {
		p.findings = []Finding{{Note, part.name, "created or deleted during the check"}}
	}
	return p
}

// rereadCheckpoints notes whether the partition has been compacted and returns its recovery point.
// Unreadable checkpoints have been reported already.
func (p *partitionCheck) rereadCheckpoints() int64 {
	c := p.checker
	cleaned, _ := logdir.ReadCheckpoint(c.fsys, filepath.Join(c.dir, logdir.CleanerFile))
	if _, ok := cleaned[p.part.name]; ok {
		p.compacted = true
	}
	points, _ := logdir.ReadCheckpoint(c.fsys, filepath.Join(c.dir, logdir.RecoveryPointFile))
	return points[p.part.name]
}

// runPinned opens the partition's files, calls pinned, and checks them.
func (p *partitionCheck) runPinned(pinned func()) {
	d := &pinnedDir{FS: p.fsys, dir: p.dir}
	defer d.release()
	err := errChanged
	for i := 0; i < pinAttempts && err == errChanged; i++ {
		d.release()
		err = d.pin()
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		p.reportf(Note, "", "deleted or moved during the check")
	case err == errChanged:
		p.reportf(Note, "", "not checked: %v", err)
	case err != nil:
		p.reportf(Error, "", "%v", err)
	default:
		pinned()
		p.fsys = d
		p.run()
	}
}

// A pinnedDir is a partition's directory at one moment, as a kill would have left it. It holds the
// files open, so that retention, compaction and deletion do not affect its reader. The files of the
// last segment may still grow. Files beyond the descriptor budget, the newest, are opened by name.
type pinnedDir struct {
	vfs.FS
	dir     string
	entries []fs.DirEntry
	infos   map[string]fs.FileInfo // by name
	files   map[string]vfs.File    // by path
}

// pin opens the files, and returns errChanged unless they all were current at the same time.
func (d *pinnedDir) pin() error {
	list, err := d.FS.ReadDir(d.dir)
	if err != nil {
		return err
	}
	d.entries = nil
	d.infos = map[string]fs.FileInfo{}
	d.files = map[string]vfs.File{}
	budget := vfs.OpenFilesMax() / (runtime.GOMAXPROCS(0) + 1)
	last := int64(-1)
	for _, e := range list {
		if base, ext, _ := log.ParseFileName(e.Name()); slices.Contains(segmentExts, ext) {
			last = base
		}
		if info, err := d.open(e, budget); err == nil {
			d.entries = append(d.entries, fs.FileInfoToDirEntry(info))
			d.infos[e.Name()] = info
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return d.verify(list, last)
}

// open returns a file's info, and holds the file open if the check may read it.
func (d *pinnedDir) open(e fs.DirEntry, budget int) (fs.FileInfo, error) {
	path := filepath.Join(d.dir, e.Name())
	if e.Type().IsRegular() && !isTransient(e.Name()) && len(d.files) < budget {
		// The check reports a file that cannot be opened when it needs it.
		if f, err := d.FS.OpenFile(path, os.O_RDONLY, 0); err == nil {
			d.files[path] = f
			return f.Stat()
		}
	}
	return d.FS.Stat(path)
}

// verify lists the directory again. Each name of either listing must still be the file that was
// opened, except for the segments and snapshots above last, which only extend the log.
func (d *pinnedDir) verify(before []fs.DirEntry, last int64) error {
	after, err := d.FS.ReadDir(d.dir)
	if err != nil {
		return err
	}
	names := map[string]bool{}
	for _, e := range slices.Concat(before, after) {
		names[e.Name()] = true
	}
	for name := range names {
		offset, _, numbered := log.ParseFileName(name)
		if isTransient(name) || numbered && offset > last && last >= 0 ||
			!numbered && name != logdir.MetadataFile {
			continue
		}
		now, err := d.FS.Stat(filepath.Join(d.dir, name))
		if had := d.infos[name]; err != nil || had == nil || !vfs.SameFile(had, now) {
			return errChanged
		}
	}
	return nil
}

// isTransient reports whether a file is never read and may disappear at any time.
func isTransient(name string) bool {
	return strings.HasSuffix(name, ".tmp") || strings.HasSuffix(name, log.SuffixDeleted)
}

func (d *pinnedDir) release() {
	for _, f := range d.files {
		f.Close()
	}
	d.files = nil
}

func (d *pinnedDir) ReadDir(string) ([]fs.DirEntry, error) { return d.entries, nil }

func (d *pinnedDir) OpenFile(path string, flag int, perm fs.FileMode) (vfs.File, error) {
	if f := d.files[path]; f != nil {
		return pinnedFile{f}, nil
	}
	if d.infos[filepath.Base(path)] == nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
	}
	return d.FS.OpenFile(path, flag, perm)
}

// A pinnedFile stays open until its directory is released.
type pinnedFile struct{ vfs.File }

func (pinnedFile) Close() error { return nil }

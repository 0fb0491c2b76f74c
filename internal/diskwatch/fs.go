package diskwatch

import (
	"io/fs"
	"path/filepath"
	"strings"

	"oncelog/internal/vfs"
)

// Watch returns a file system that reports the operations below each of dirs to its Disk. It leaves
// out removals and truncations, which take long for large files on a healthy disk.
func Watch(fsys vfs.FS, dirs []string) (vfs.FS, []*Disk) {
	w := &watchedFS{FS: fsys}
	for _, dir := range dirs {
		w.disks = append(w.disks, &Disk{Name: filepath.Clean(dir)})
	}
	return w, w.disks
}

type watchedFS struct {
	vfs.FS
	disks []*Disk
	other Disk // never sampled
}

// begin starts an operation on the disk that holds name.
func (w *watchedFS) begin(name string, c Class) *Disk {
	disk := &w.other
	name = filepath.Clean(name)
	for _, d := range w.disks {
		if rest, ok := strings.CutPrefix(name, d.Name); ok &&
			(rest == "" || rest[0] == filepath.Separator) {
			disk = d
		}
	}
	disk.Begin(c)
	return disk
}

func (w *watchedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	d := w.begin(name, Lookup)
	f, err := w.FS.OpenFile(name, flag, perm)
	if d.End(Lookup, err) != nil {
		return nil, err
	}
	return &watchedFile{f, d}, nil
}

func (w *watchedFS) Rename(oldName, newName string) error {
	d := w.begin(oldName, Lookup)
	return d.End(Lookup, w.FS.Rename(oldName, newName))
}

func (w *watchedFS) MkdirAll(name string, perm fs.FileMode) error {
	d := w.begin(name, Lookup)
	return d.End(Lookup, w.FS.MkdirAll(name, perm))
}

func (w *watchedFS) SyncDir(name string) error {
	d := w.begin(name, Sync)
	return d.End(Sync, w.FS.SyncDir(name))
}

type watchedFile struct {
	vfs.File
	disk *Disk
}

func (f *watchedFile) ReadAt(p []byte, off int64) (int, error) {
	f.disk.Begin(Read)
	n, err := f.File.ReadAt(p, off)
	return n, f.disk.End(Read, err)
}

func (f *watchedFile) WriteAt(p []byte, off int64) (int, error) {
	f.disk.Begin(Write)
	n, err := f.File.WriteAt(p, off)
	return n, f.disk.End(Write, err)
}

func (f *watchedFile) Sync() error {
	f.disk.Begin(Sync)
	return f.disk.End(Sync, f.File.Sync())
}

func (f *watchedFile) WriteOut(from, to int64) error {
	f.disk.Begin(Sync)
	return f.disk.End(Sync, f.File.WriteOut(from, to))
}

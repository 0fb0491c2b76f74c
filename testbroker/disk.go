package testbroker

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"oncelog/internal/vfs"
)

// A disk is one server's view of the files. A sync only records the file's size, so tests do not
// wait for the device. A crash truncates the file to that size. Directory changes always survive.
type disk struct {
	vfs.FS        // fails all changes once off is set
	files  vfs.FS // does not
	off    atomic.Bool

	mu     sync.Mutex
	synced map[string]*atomic.Int64 // sizes by name, of the files that have been opened
}

func newDisk(files vfs.FS) *disk {
	d := &disk{files: files, synced: map[string]*atomic.Int64{}}
	d.FS = vfs.Inject(files, func(op vfs.Op) error {
		if op.Kind.Changes() {
			return d.err()
		}
		return nil
	})
	return d
}

func (d *disk) powerOff() { d.off.Store(true) }

func (d *disk) err() error {
	if d.off.Load() {
		return syscall.EIO
	}
	return nil
}

func (d *disk) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	synced := d.synced[name]
	if synced == nil || flag&os.O_TRUNC != 0 {
		synced = new(atomic.Int64)
		synced.Store(info.Size())
		d.synced[name] = synced
	}
	return file{f, d, synced}, nil
}

func (d *disk) SyncDir(string) error { return d.err() }

func (d *disk) Rename(from, to string) error {
	return d.relink(from, to, d.FS.Rename(from, to))
}

func (d *disk) Remove(name string) error    { return d.relink(name, "", d.FS.Remove(name)) }
func (d *disk) RemoveAll(name string) error { return d.relink(name, "", d.FS.RemoveAll(name)) }

// relink updates synced after a file or directory was renamed, or removed if to is "".
func (d *disk) relink(from, to string, err error) error {
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.synced, to)
	moved := map[string]*atomic.Int64{}
	for name, synced := range d.synced {
		if rest, ok := strings.CutPrefix(name, from); ok && (rest == "" || rest[0] == '/') {
			delete(d.synced, name)
			if to != "" {
				moved[to+rest] = synced
			}
		}
	}
	maps.Copy(d.synced, moved)
	return nil
}

// loseUnsynced truncates each file to its size at the last sync. The server must have stopped.
func (d *disk) loseUnsynced() error {
	for name, synced := range d.synced {
		info, err := d.files.Stat(name)
		if err != nil || info.IsDir() || info.Size() <= synced.Load() {
			continue
		}
		f, err := d.files.OpenFile(name, os.O_WRONLY, 0)
		if err == nil {
			err = errors.Join(f.Truncate(synced.Load()), f.Close())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

type file struct {
	vfs.File
	disk   *disk
	synced *atomic.Int64
}

func (f file) Sync() error {
	info, err := f.Stat()
	err = errors.Join(err, f.disk.err())
	if err == nil {
		f.synced.Store(info.Size())
	}
	return err
}

func (f file) Truncate(size int64) error {
	err := f.File.Truncate(size)
	if err == nil && size < f.synced.Load() {
		f.synced.Store(size)
	}
	return err
}

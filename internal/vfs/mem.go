package vfs

import (
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A Mem is an in-memory file system that tracks what has been synced, so that CrashClone can
// simulate a power loss. Relative names are resolved from the root. It is safe for concurrent use.
type Mem struct {
	mu struct {
		sync.RWMutex
		root     *node
		pending  []change // unsynced directory changes, oldest first
		locked   map[string]bool
		capacity int64 // 0 means unlimited
		used     int64 // total size of all linked files
		now      func() time.Time
	}
}

// A node is a file or a directory. Guarded by Mem.mu.
type node struct {
	modTime time.Time

	// The contents of a file, now and at the last Sync. They are equal below dirtyFrom. minSize is
	// the smallest size since that Sync.
	data, durable      []byte
	dirty              bool
	dirtyFrom, minSize int64
	writebackErrors    int

	// A directory's entries now, and as of the last SyncDir. Nil for a file.
	entries, durableEntries map[string]*node
}

// A change is an unsynced directory operation. It unlinks target at from and links it at to. A
// creation has no from.dir, and a removal no to.dir.
type change struct {
	target   *node
	from, to entry
}

type entry struct {
	dir  *node
	name string
}

// NewMem returns an empty file system.
func NewMem() *Mem {
	m := &Mem{}
	m.mu.now = time.Now
	m.mu.root = newDir(time.Time{})
	m.mu.locked = map[string]bool{}
	return m
}

// SetCapacity limits the total size of all files. A write that exceeds the limit stores what fits
// and fails with syscall.ENOSPC. Zero means no limit.
func (m *Mem) SetCapacity(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.capacity = bytes
}

// SetClock sets the source of modification times.
func (m *Mem) SetClock(now func() time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.now = now
}

func newDir(now time.Time) *node {
	return &node{modTime: now, entries: map[string]*node{}, durableEntries: map[string]*node{}}
}

func (n *node) isDir() bool { return n.entries != nil }

func split(name string) []string {
	clean := strings.TrimPrefix(path.Clean("/"+name), "/")
	if clean == "" {
		return nil
	}
	return strings.Split(clean, "/")
}

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}

func (m *Mem) lookupLocked(parts []string) (*node, error) {
	n := m.mu.root
	for _, p := range parts {
		if !n.isDir() {
			return nil, syscall.ENOTDIR
		}
		child, ok := n.entries[p]
		if !ok {
			return nil, fs.ErrNotExist
		}
		n = child
	}
	return n, nil
}

func (m *Mem) dirLocked(parts []string) (*node, error) {
	dir, err := m.lookupLocked(parts)
	if err == nil && !dir.isDir() {
		err = syscall.ENOTDIR
	}
	return dir, err
}

// parentLocked returns the parent directory and the last element of name.
func (m *Mem) parentLocked(name string) (*node, string, error) {
	parts := split(name)
	if len(parts) == 0 {
		return nil, "", fs.ErrInvalid
	}
	dir, err := m.dirLocked(parts[:len(parts)-1])
	return dir, parts[len(parts)-1], err
}

func (m *Mem) applyLocked(c change) {
	now := m.mu.now()
	if c.from.dir != nil {
		delete(c.from.dir.entries, c.from.name)
		c.from.dir.modTime = now
		if c.to.dir == nil {
			m.mu.used -= int64(len(c.target.data))
		}
	}
	if c.to.dir != nil {
		if old := c.to.dir.entries[c.to.name]; old != nil && old != c.target {
			m.mu.used -= int64(len(old.data))
		}
		c.to.dir.entries[c.to.name] = c.target
		c.to.dir.modTime = now
	}
	m.mu.pending = append(m.mu.pending, c)
}

// OpenFile implements FS.
func (m *Mem) OpenFile(name string, flag int, _ fs.FileMode) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, base, err := m.parentLocked(name)
	if err != nil {
		return nil, pathError("open", name, err)
	}
	n, ok := dir.entries[base]
	switch {
	case !ok && flag&os.O_CREATE == 0:
		return nil, pathError("open", name, fs.ErrNotExist)
	case ok && flag&os.O_EXCL != 0:
		return nil, pathError("open", name, fs.ErrExist)
	case ok && n.isDir():
		return nil, pathError("open", name, syscall.EISDIR)
	case !ok:
		n = &node{modTime: m.mu.now()}
		m.applyLocked(change{target: n, to: entry{dir, base}})
	}
	if flag&os.O_TRUNC != 0 {
		if err := m.truncateLocked(n, 0); err != nil {
			return nil, pathError("open", name, err)
		}
	}
	return &memFile{m: m, n: n, name: name, flag: flag, errorsSeen: n.writebackErrors}, nil
}

// Rename implements FS.
func (m *Mem) Rename(oldName, newName string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	fromDir, fromBase, err := m.parentLocked(oldName)
	if err != nil {
		return pathError("rename", oldName, err)
	}
	n, ok := fromDir.entries[fromBase]
	if !ok {
		return pathError("rename", oldName, fs.ErrNotExist)
	}
	toDir, toBase, err := m.parentLocked(newName)
	if err != nil {
		return pathError("rename", newName, err)
	}
	old := toDir.entries[toBase]
	switch {
	case old == n:
		return nil
	case old != nil && old.isDir() != n.isDir():
		return pathError("rename", newName, fs.ErrExist)
	case old != nil && old.isDir() && len(old.entries) > 0:
		return pathError("rename", newName, syscall.ENOTEMPTY)
	}
	m.applyLocked(change{target: n, from: entry{fromDir, fromBase}, to: entry{toDir, toBase}})
	return nil
}

// Remove implements FS.
func (m *Mem) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, base, err := m.parentLocked(name)
	if err != nil {
		return pathError("remove", name, err)
	}
	n, ok := dir.entries[base]
	if !ok {
		return pathError("remove", name, fs.ErrNotExist)
	}
	if n.isDir() && len(n.entries) > 0 {
		return pathError("remove", name, syscall.ENOTEMPTY)
	}
	m.applyLocked(change{target: n, from: entry{dir, base}})
	return nil
}

// RemoveAll implements FS.
func (m *Mem) RemoveAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, base, err := m.parentLocked(name)
	if err != nil {
		if os.IsNotExist(err) {
			return nil
		}
		return pathError("removeall", name, err)
	}
	if n, ok := dir.entries[base]; ok {
		m.removeTreeLocked(dir, base, n)
	}
	return nil
}

func (m *Mem) removeTreeLocked(dir *node, name string, n *node) {
	for _, child := range sortedNames(n.entries) {
		m.removeTreeLocked(n, child, n.entries[child])
	}
	m.applyLocked(change{target: n, from: entry{dir, name}})
}

// Mkdir implements the function of that name.
func (m *Mem) Mkdir(name string, _ fs.FileMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, base, err := m.parentLocked(name)
	if err != nil {
		return pathError("mkdir", name, err)
	}
	if dir.entries[base] != nil {
		return pathError("mkdir", name, fs.ErrExist)
	}
	m.applyLocked(change{target: newDir(m.mu.now()), to: entry{dir, base}})
	return nil
}

// MkdirAll implements FS.
func (m *Mem) MkdirAll(name string, _ fs.FileMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.mu.root
	for _, p := range split(name) {
		child, ok := dir.entries[p]
		if !ok {
			child = newDir(m.mu.now())
			m.applyLocked(change{target: child, to: entry{dir, p}})
		}
		if !child.isDir() {
			return pathError("mkdir", name, syscall.ENOTDIR)
		}
		dir = child
	}
	return nil
}

// ReadDir implements FS.
func (m *Mem) ReadDir(name string) ([]fs.DirEntry, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	dir, err := m.dirLocked(split(name))
	if err != nil {
		return nil, pathError("readdir", name, err)
	}
	names := sortedNames(dir.entries)
	list := make([]fs.DirEntry, len(names))
	for i, child := range names {
		list[i] = fs.FileInfoToDirEntry(dir.entries[child].info(child))
	}
	return list, nil
}

// Stat implements FS.
func (m *Mem) Stat(name string) (fs.FileInfo, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n, err := m.lookupLocked(split(name))
	if err != nil {
		return nil, pathError("stat", name, err)
	}
	return n.info(path.Base(name)), nil
}

// SetModTime implements FS.
func (m *Mem) SetModTime(name string, t time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookupLocked(split(name))
	if err != nil {
		return pathError("setmodtime", name, err)
	}
	n.modTime = t
	return nil
}

// SyncDir implements FS: all pending changes that touch the directory become durable.
func (m *Mem) SyncDir(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, err := m.dirLocked(split(name))
	if err != nil {
		return pathError("syncdir", name, err)
	}
	rest := m.mu.pending[:0]
	for _, c := range m.mu.pending {
		if c.from.dir != dir && c.to.dir != dir {
			rest = append(rest, c)
			continue
		}
		if c.from.dir != nil {
			delete(c.from.dir.durableEntries, c.from.name)
		}
		if c.to.dir != nil {
			c.to.dir.durableEntries[c.to.name] = c.target
		}
	}
	clear(m.mu.pending[len(rest):])
	m.mu.pending = rest
	return nil
}

// Lock implements FS. It excludes other users of the same Mem.
func (m *Mem) Lock(name string) (io.Closer, error) {
	f, err := m.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	key := path.Clean("/" + name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.locked[key] {
		return nil, pathError("lock", name, ErrLocked)
	}
	m.mu.locked[key] = true
	return &memLock{File: f, m: m, key: key}, nil
}

type memLock struct {
	File
	m   *Mem
	key string
}

func (l *memLock) Close() error {
	l.m.mu.Lock()
	delete(l.m.mu.locked, l.key)
	l.m.mu.Unlock()
	return l.File.Close()
}

// Usage implements FS. Without a capacity the volume has 1 TiB.
func (m *Mem) Usage(string) (total, usable int64, err error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	total = m.mu.capacity
	if total == 0 {
		total = 1 << 40
	}
	return total, max(0, total-m.mu.used), nil
}

func sortedNames(entries map[string]*node) []string { return slices.Sorted(maps.Keys(entries)) }

type memInfo struct {
	node    *node
	name    string
	size    int64
	dir     bool
	modTime time.Time
}

func (n *node) info(name string) fs.FileInfo {
	return memInfo{
		node: n, name: name, size: int64(len(n.data)), dir: n.isDir(), modTime: n.modTime,
	}
}

func (i memInfo) Name() string       { return i.name }
func (i memInfo) Size() int64        { return i.size }
func (i memInfo) IsDir() bool        { return i.dir }
func (i memInfo) ModTime() time.Time { return i.modTime }
func (i memInfo) Sys() any           { return nil }
func (i memInfo) Mode() fs.FileMode {
	if i.dir {
		return fs.ModeDir | 0o755
	}
	return 0o644
}

// CopyFS durably copies src into dir, which it creates if necessary. It replaces existing files.
func (m *Mem) CopyFS(dir string, src fs.FS) error {
	return fs.WalkDir(src, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := filepath.Join(dir, name)
		if d.IsDir() {
			err = m.MkdirAll(target, 0o755)
			for ; err == nil && target != filepath.Dir(target); target = filepath.Dir(target) {
				err = m.SyncDir(filepath.Dir(target))
			}
			return err
		}
		data, err := fs.ReadFile(src, name)
		if err != nil {
			return err
		}
		return WriteFileAtomic(m, target, data)
	})
}

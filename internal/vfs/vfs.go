package vfs

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// A File is an open file. ReadAt and WriteAt are safe for concurrent use. Read and Write share a
// position and are not.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Reader
	io.Writer
	io.Closer
	// Truncate sets the size of the file, extending it with zeros if necessary.
	Truncate(size int64) error
	// Sync blocks until all writes to the file are durable. After an error the state of the
	// unsynced data is unknown, and a retry may falsely succeed. The caller must stop using the
	// file.
	Sync() error
	// WriteOut writes back the dirty pages in [from, to) and waits for them, if the platform
	// supports it. It makes nothing durable, but shortens the next Sync. As with Sync, an error is
	// permanent.
	WriteOut(from, to int64) error
	Stat() (fs.FileInfo, error)
	// Name returns the name that the file was opened with.
	Name() string
	// OS returns the underlying file for use with sendfile, or nil if there is none.
	OS() *os.File
}

// An FS is a file system. Names are slash-separated paths, as in package os. Errors can be tested
// with errors.Is against fs.ErrNotExist, fs.ErrExist and errno values such as syscall.ENOSPC.
type FS interface {
	// OpenFile takes os.O_RDONLY, O_WRONLY or O_RDWR with O_CREATE, O_EXCL, O_TRUNC and O_APPEND.
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	Rename(oldName, newName string) error
	Remove(name string) error
	RemoveAll(name string) error
	MkdirAll(name string, perm fs.FileMode) error
	// ReadDir returns the entries of a directory, sorted by name.
	ReadDir(name string) ([]fs.DirEntry, error)
	Stat(name string) (fs.FileInfo, error)
	// SetModTime sets the modification time of a file. A crash may undo it.
	SetModTime(name string, t time.Time) error
	// SyncDir makes the creations, renames and removals in a directory durable. As with File.Sync,
	// an error is permanent.
	SyncDir(name string) error
	// Lock takes an advisory lock on a file, creating the file if necessary. The lock is held until
	// Close or process exit. Lock returns ErrLocked if it is already held.
	Lock(name string) (io.Closer, error)
	// Usage returns the total and available bytes of the volume that contains name.
	Usage(name string) (total, usable int64, err error)
}

// ErrLocked is returned by FS.Lock if another process or caller holds the lock.
var ErrLocked = errors.New("locked by another process")

// ErrTooLarge is returned by ReadFile if the file exceeds the caller's limit.
var ErrTooLarge = errors.New("file too large")

// SameFile is os.SameFile for the files of any FS.
func SameFile(a, b fs.FileInfo) bool {
	if a, ok := a.(memInfo); ok {
		b, _ := b.(memInfo)
		return a.node == b.node
	}
	return os.SameFile(a, b)
}

// ReadFile returns the content of a file of at most maxBytes.
func ReadFile(fsys FS, name string, maxBytes int64) ([]byte, error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if st.Size() > maxBytes {
		return nil, fmt.Errorf("%s has %d bytes, at most %d allowed: %w",
			name, st.Size(), maxBytes, ErrTooLarge)
	}
	data := make([]byte, st.Size())
	n, err := f.ReadAt(data, 0)
	if n == len(data) {
		return data, nil
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return nil, err
}

// Mkdir creates a directory whose parent exists. OS, Mem and Inject support it. It is no method of
// FS, because exported functions take an FS and so its methods are fixed.
func Mkdir(fsys FS, name string, perm fs.FileMode) error {
	if m, ok := fsys.(interface {
		Mkdir(string, fs.FileMode) error
	}); ok {
		return m.Mkdir(name, perm)
	}
	return pathError("mkdir", name, errors.ErrUnsupported)
}

// MakeDir durably creates a directory and its missing parents. It also syncs the entry of one that
// exists, because its creator may have been interrupted.
func MakeDir(fsys FS, dir string) error {
	parent := filepath.Dir(filepath.Clean(dir))
	_, err := fsys.Stat(dir)
	if err == nil {
		// The parent may be read-only, or someone else's.
		if err := fsys.SyncDir(parent); errors.Is(err, syscall.EIO) {
			return err
		}
		return nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if parent != dir {
		if err := MakeDir(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return fsys.SyncDir(parent)
}

// WriteFileAtomic atomically and durably replaces the contents of a file. Like Kafka's checkpoint
// writer, it writes and syncs <name>.tmp, renames it, and syncs the directory.
func WriteFileAtomic(fsys FS, name string, data []byte) error {
	if err := ReplaceFile(fsys, name, data); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(name))
}

// WritePrivateFile is like WriteFileAtomic, but only the owner and the group can read the file.
func WritePrivateFile(fsys FS, name string, data []byte) error {
	if err := replaceFile(fsys, name, data, 0o640); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(name))
}

// WriteFileShared is like WriteFileAtomic, but takes a mode and allows concurrent writers.
func WriteFileShared(fsys FS, name string, data []byte, mode fs.FileMode) error {
	temporary := name + "." + rand.Text()[:8] + ".tmp"
	f, err := fsys.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = fsys.Rename(temporary, name)
	}
	if err != nil {
		return errors.Join(err, fsys.Remove(temporary))
	}
	return fsys.SyncDir(filepath.Dir(name))
}

// ReplaceFile is like WriteFileAtomic, but does not sync the directory. Until the caller does, a
// crash may restore the old contents.
func ReplaceFile(fsys FS, name string, data []byte) error {
	return replaceFile(fsys, name, data, 0o644)
}

func replaceFile(fsys FS, name string, data []byte, perm os.FileMode) error {
	tmp := name + ".tmp"
	f, err := fsys.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Sync()
	}
	if err := cmp.Or(err, f.Close()); err != nil {
		_ = fsys.Remove(tmp) // The file may hold the last free blocks.
		return err
	}
	return fsys.Rename(tmp, name)
}

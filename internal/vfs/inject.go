package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"time"
)

// A Kind identifies an operation of FS or File.
type Kind uint8

// The operations that an Injector sees.
const (
	OpOpen     Kind = iota + 1 // OpenFile without O_CREATE
	OpCreate                   // OpenFile with O_CREATE
	OpRead                     // Read, ReadAt
	OpWrite                    // Write, WriteAt
	OpTruncate                 // File.Truncate
	OpSync                     // File.Sync
	OpWriteOut                 // File.WriteOut
	OpFileStat                 // File.Stat
	OpClose                    // File.Close
	OpRename
	OpRemove
	OpRemoveAll
	OpMkdir
	OpReadDir
	OpStat
	OpSetModTime
	OpSyncDir
	OpLock
	OpUsage
)

var kindNames = [...]string{
	OpOpen:       "open",
	OpCreate:     "create",
	OpRead:       "read",
	OpWrite:      "write",
	OpTruncate:   "truncate",
	OpSync:       "sync",
	OpWriteOut:   "writeout",
	OpFileStat:   "fstat",
	OpClose:      "close",
	OpRename:     "rename",
	OpRemove:     "remove",
	OpRemoveAll:  "removeall",
	OpMkdir:      "mkdir",
	OpReadDir:    "readdir",
	OpStat:       "stat",
	OpSetModTime: "setmodtime",
	OpSyncDir:    "syncdir",
	OpLock:       "lock",
	OpUsage:      "usage",
}

func (k Kind) String() string {
	if int(k) < len(kindNames) && kindNames[k] != "" {
		return kindNames[k]
	}
	return "unknown"
}

// Changes reports whether the operation affects the possible outcomes of a crash.
func (k Kind) Changes() bool {
	switch k {
	case OpCreate, OpWrite, OpTruncate, OpSync, OpRename, OpRemove, OpRemoveAll, OpMkdir, OpSyncDir:
		return true
	}
	return false
}

// An Op describes an operation to an Injector.
type Op struct {
	Kind Kind
	Name string // of the file; the old name for OpRename
	Len  int    // bytes to read, write or write out
}

// An Injector is called before each operation, possibly concurrently. If it returns an error, the
// operation fails with that error wrapped in a *fs.PathError. With a *Partial, a write stores some
// bytes before it fails.
type Injector func(Op) error

// A Partial is an injected error that causes a short write.
type Partial struct {
	N   int // bytes written before the error, capped at the size of the write
	Err error
}

func (p *Partial) Error() string { return p.Err.Error() }
func (p *Partial) Unwrap() error { return p.Err }

// Inject returns a file system that calls injector before each operation on fsys.
func Inject(fsys FS, injector Injector) FS { return &injectFS{fsys, injector} }

type injectFS struct {
	fs     FS
	inject Injector
}

func (x *injectFS) before(kind Kind, name string, n int) error {
	if err := x.inject(Op{Kind: kind, Name: name, Len: n}); err != nil {
		return &fs.PathError{Op: kind.String(), Path: name, Err: err}
	}
	return nil
}

func (x *injectFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	kind := OpOpen
	if flag&os.O_CREATE != 0 {
		kind = OpCreate
	}
	if err := x.before(kind, name, 0); err != nil {
		return nil, err
	}
	f, err := x.fs.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &injectFile{File: f, fs: x}, nil
}

func (x *injectFS) Rename(oldName, newName string) error {
	if err := x.before(OpRename, oldName, 0); err != nil {
		return err
	}
	return x.fs.Rename(oldName, newName)
}

func (x *injectFS) Remove(name string) error {
	if err := x.before(OpRemove, name, 0); err != nil {
		return err
	}
	return x.fs.Remove(name)
}

func (x *injectFS) RemoveAll(name string) error {
	if err := x.before(OpRemoveAll, name, 0); err != nil {
		return err
	}
	return x.fs.RemoveAll(name)
}

func (x *injectFS) Mkdir(name string, perm fs.FileMode) error {
	if err := x.before(OpMkdir, name, 0); err != nil {
		return err
	}
	return Mkdir(x.fs, name, perm)
}

func (x *injectFS) MkdirAll(name string, perm fs.FileMode) error {
	if err := x.before(OpMkdir, name, 0); err != nil {
		return err
	}
	return x.fs.MkdirAll(name, perm)
}

func (x *injectFS) ReadDir(name string) ([]fs.DirEntry, error) {
	if err := x.before(OpReadDir, name, 0); err != nil {
		return nil, err
	}
	return x.fs.ReadDir(name)
}

func (x *injectFS) Stat(name string) (fs.FileInfo, error) {
	if err := x.before(OpStat, name, 0); err != nil {
		return nil, err
	}
	return x.fs.Stat(name)
}

func (x *injectFS) SetModTime(name string, t time.Time) error {
	if err := x.before(OpSetModTime, name, 0); err != nil {
		return err
	}
	return x.fs.SetModTime(name, t)
}

func (x *injectFS) SyncDir(name string) error {
	if err := x.before(OpSyncDir, name, 0); err != nil {
		return err
	}
	return x.fs.SyncDir(name)
}

func (x *injectFS) Lock(name string) (io.Closer, error) {
	if err := x.before(OpLock, name, 0); err != nil {
		return nil, err
	}
	return x.fs.Lock(name)
}

func (x *injectFS) Usage(name string) (int64, int64, error) {
	if err := x.before(OpUsage, name, 0); err != nil {
		return 0, 0, err
	}
	return x.fs.Usage(name)
}

// injectFile hides the *os.File, because sendfile would bypass the injector.
type injectFile struct {
	File
	fs *injectFS
}

func (f *injectFile) OS() *os.File { return nil }

func (f *injectFile) Read(p []byte) (int, error) {
	if err := f.fs.before(OpRead, f.Name(), len(p)); err != nil {
		return 0, err
	}
	return f.File.Read(p)
}

func (f *injectFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.fs.before(OpRead, f.Name(), len(p)); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

func (f *injectFile) Write(p []byte) (int, error) {
	return f.write(p, f.File.Write)
}

func (f *injectFile) WriteAt(p []byte, off int64) (int, error) {
	return f.write(p, func(p []byte) (int, error) { return f.File.WriteAt(p, off) })
}

func (f *injectFile) write(p []byte, write func([]byte) (int, error)) (int, error) {
	injected := f.fs.before(OpWrite, f.Name(), len(p))
	if injected == nil {
		return write(p)
	}
	var part *Partial
	if !errors.As(injected, &part) {
		return 0, injected
	}
	n, err := write(p[:min(part.N, len(p))])
	if err != nil {
		return n, err
	}
	return n, injected
}

func (f *injectFile) Truncate(size int64) error {
	if err := f.fs.before(OpTruncate, f.Name(), 0); err != nil {
		return err
	}
	return f.File.Truncate(size)
}

func (f *injectFile) Sync() error {
	if err := f.fs.before(OpSync, f.Name(), 0); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *injectFile) WriteOut(from, to int64) error {
	if err := f.fs.before(OpWriteOut, f.Name(), int(to-from)); err != nil {
		return err
	}
	return f.File.WriteOut(from, to)
}

func (f *injectFile) Stat() (fs.FileInfo, error) {
	if err := f.fs.before(OpFileStat, f.Name(), 0); err != nil {
		return nil, err
	}
	return f.File.Stat()
}

// Close closes the file even if the injector returns an error.
func (f *injectFile) Close() error {
	injected := f.fs.before(OpClose, f.Name(), 0)
	if err := f.File.Close(); err != nil {
		return err
	}
	return injected
}

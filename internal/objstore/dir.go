package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"strings"
	"syscall"

	"oncelog/internal/vfs"
)

// TempSuffix ends the key of an object that a Dir is writing, or was when its process died.
const TempSuffix = ".tmp"

// copyStep is the size of one write. Go aligns a buffer of this size to a page.
const copyStep = 4 << 20

// ErrNoDir means that a Dir lacks the top-level directory of a key.
var ErrNoDir = errors.New("the bucket lacks this directory: mount it, or correct the URL")

// A Dir is a Store in a directory. Root may be a mount point, which is missing or empty while its
// file system is away. Nothing is written to that one, and nothing is missing from it: a Dir never
// creates Root, and only MakeDir creates a directory in it.
type Dir struct {
	FS   vfs.FS
	Root string
}

func (d Dir) path(key string) (string, error) {
	if !fs.ValidPath(key) {
		return "", Corrupt(key, "its key is not a path")
	}
	return path.Join(d.Root, key), nil
}

func (d Dir) checkRoot() error {
	info, err := d.FS.Stat(d.Root)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !info.IsDir() {
		return fmt.Errorf("%s is not a directory: create or mount it", d.Root)
	}
	return err
}

// checkTop returns an error unless the top-level directory of a key exists. It tells a file that is
// absent from one whose file system is.
func (d Dir) checkTop(key string) error {
	top, _, _ := strings.Cut(path.Dir(key), "/")
	_, err := d.FS.Stat(path.Join(d.Root, top))
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s: %w", path.Join(d.Root, top), ErrNoDir)
	}
	if err != nil {
		return cmp.Or(d.checkRoot(), err)
	}
	return nil
}

// MakeDir creates a top-level directory.
func (d Dir) MakeDir(dir string) error {
	name, err := d.path(strings.TrimSuffix(dir, "/"))
	err = cmp.Or(err, d.checkRoot())
	if err != nil {
		return err
	}
	return vfs.MakeDir(d.FS, name)
}

// makeSubdir durably creates the levels of dir below the top one. It creates each by itself, so
// that an unmount at any moment fails it.
func (d Dir) makeSubdir(dir string) error {
	if !strings.Contains(dir, "/") {
		return nil
	}
	name := path.Join(d.Root, dir)
	_, err := d.FS.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		err = d.makeSubdir(path.Dir(dir))
		if err == nil {
			err = vfs.Mkdir(d.FS, name, 0o755)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return d.FS.SyncDir(path.Dir(name))
}

// Put implements Store.
func (d Dir) Put(ctx context.Context, key string, body *io.SectionReader) (err error) {
	defer func() {
		if errors.Is(err, fs.ErrNotExist) {
			err = cmp.Or(d.checkTop(key), err)
		}
	}()
	name, err := d.path(key)
	if err == nil {
		err = d.makeSubdir(path.Dir(key))
	}
	if err != nil {
		return err
	}
	f, err := d.FS.OpenFile(name+TempSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	err = write(ctx, f, body)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = d.FS.Rename(name+TempSuffix, name)
	}
	if err != nil {
		_ = d.FS.Remove(name + TempSuffix) // List shows what remains
		return err
	}
	return d.FS.SyncDir(path.Dir(name))
}

// write bypasses the page cache for whole steps. Filling it would take more processor time than the
// rest of a copy, and would displace the logs.
func write(ctx context.Context, f vfs.File, body *io.SectionReader) (err error) {
	buf := make([]byte, min(body.Size(), copyStep))
	for at := int64(0); at < body.Size() && err == nil; at += copyStep {
		part := buf[:min(body.Size()-at, copyStep)]
		if n, err := body.ReadAt(part, at); n < len(part) {
			return errors.Join(io.ErrUnexpectedEOF, err)
		}
		vfs.SetDirect(f, len(part) == copyStep)
		_, err = f.WriteAt(part, at)
		if errors.Is(err, syscall.EINVAL) {
			vfs.SetDirect(f, false)
			_, err = f.WriteAt(part, at)
		}
		err = cmp.Or(err, ctx.Err())
	}
	return err
}

// Get implements Store.
func (d Dir) Get(
	_ context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	name, err := d.path(key)
	if err != nil {
		return nil, 0, err
	}
	f, err := d.FS.OpenFile(name, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		err = d.checkTop(key)
		if err == nil {
			err = Missing(key)
		}
	}
	if err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	size := max(0, info.Size()-offset)
	if length >= 0 {
		size = min(size, length)
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(f, offset, size), f}, size, nil
}

// List implements Store.
func (d Dir) List(ctx context.Context, dir string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if err := d.checkRoot(); err != nil {
			yield("", err)
		} else {
			d.walk(ctx, dir, yield)
		}
	}
}

func (d Dir) walk(ctx context.Context, dir string, yield func(string, error) bool) bool {
	entries, err := d.FS.ReadDir(path.Join(d.Root, dir))
	if errors.Is(err, fs.ErrNotExist) {
		err = d.checkTop(dir)
	}
	err = cmp.Or(err, ctx.Err())
	if err != nil {
		yield("", err)
		return false
	}
	for _, e := range entries {
		key := dir + e.Name()
		isDir, err := d.isDir(key, e)
		if err != nil {
			yield("", err)
			return false
		}
		if isDir && !d.walk(ctx, key+"/", yield) || !isDir && !yield(key, nil) {
			return false
		}
	}
	return true
}

// isDir follows a link, as Get and Put do. One that leads nowhere may hide objects.
func (d Dir) isDir(key string, e fs.DirEntry) (bool, error) {
	if e.Type()&fs.ModeSymlink == 0 {
		return e.IsDir(), nil
	}
	info, err := d.FS.Stat(path.Join(d.Root, key))
	if err != nil {
		return false, fmt.Errorf("the bucket has a broken link, so mount its target: %v", err)
	}
	return info.IsDir(), nil
}

// Dirs implements Store. It omits the hidden ones, which belong to the file system.
func (d Dir) Dirs(context.Context) (names []string, err error) {
	if err := d.checkRoot(); err != nil {
		return nil, err
	}
	entries, err := d.FS.ReadDir(d.Root)
	for _, e := range entries {
		if e.Name() == "lost+found" || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		isDir, err := d.isDir(e.Name(), e)
		if err != nil {
			return nil, err
		}
		if isDir {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// Delete implements Store. It also removes the directories that become empty, below the top level.
func (d Dir) Delete(_ context.Context, key string) error {
	name, err := d.path(key)
	if err != nil {
		return err
	}
	err = d.FS.Remove(name)
	if errors.Is(err, fs.ErrNotExist) {
		return d.checkTop(key)
	}
	if err != nil {
		return err
	}
	// A backup must not return after a power failure, when its objects may be gone.
	if err := d.FS.SyncDir(path.Dir(name)); !errors.Is(err, fs.ErrNotExist) && err != nil {
		return err
	}
	dir := path.Dir(key)
	for strings.Contains(dir, "/") && d.FS.Remove(path.Join(d.Root, dir)) == nil {
		dir = path.Dir(dir)
	}
	return nil
}

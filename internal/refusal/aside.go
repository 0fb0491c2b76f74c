package refusal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// asidePrefix begins with a dot, so that a broker ignores the directory.
const asidePrefix = ".refused-"

// asideName is derived from the refusal, so that a repeated join continues in the same directory.
func asideName(fsys vfs.FS, home string) (string, error) {
	info, err := fsys.Stat(filepath.Join(home, File))
	if err != nil {
		return "", err
	}
	return asidePrefix + info.ModTime().UTC().Format("20060102-150405"), nil
}

// SetAside moves the contents of home and dirs into a directory inside each, because they may be
// mount points. It returns those new directories. The refusal stays, and so do the hidden
// directories of other programs, and every entry that leads to one of dirs or keep. All paths must
// be absolute.
func SetAside(fsys vfs.FS, home string, dirs, keep []string) (asides []string, err error) {
	name, err := asideName(fsys, home)
	if err != nil {
		return nil, err
	}
	dirs = slices.Compact(slices.Sorted(slices.Values(append([]string{home}, dirs...))))
	keep = slices.Concat(keep, dirs, []string{filepath.Join(home, File)})
	for _, dir := range dirs {
		entries, err := fsys.ReadDir(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		var names []string
		for _, e := range entries {
			// A directory of the file system, such as .zfs, cannot be moved.
			foreign := e.IsDir() && logdir.IsForeignDir(fsys, dir, e.Name())
			if !foreign && !stays(filepath.Join(dir, e.Name()), keep) {
				names = append(names, e.Name())
			}
		}
		aside := filepath.Join(dir, name)
		if err := move(fsys, dir, aside, names); err != nil {
			return nil, err
		}
		asides = append(asides, aside)
	}
	return asides, nil
}

func stays(path string, keep []string) bool {
	name := filepath.Base(path)
	return name == "lost+found" || strings.HasPrefix(name, asidePrefix) ||
		slices.ContainsFunc(keep, func(kept string) bool { return Contains(path, kept) })
}

// Contains reports whether path is dir or lies below it. It follows no links.
func Contains(dir, path string) bool {
	below, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(below)
}

// Lift moves the refusal to the contents that [SetAside] has moved.
func Lift(fsys vfs.FS, home string) error {
	name, err := asideName(fsys, home)
	if err != nil {
		return err
	}
	return move(fsys, home, filepath.Join(home, name), []string{File})
}

// move durably moves entries. One whose name is taken, as after an interrupted join, gets a number.
func move(fsys vfs.FS, from, to string, names []string) error {
	if err := vfs.MakeDir(fsys, to); err != nil {
		return err
	}
	entries, err := fsys.ReadDir(to)
	if err != nil {
		return err
	}
	taken := map[string]bool{}
	for _, e := range entries {
		taken[e.Name()] = true
	}
	for _, name := range names {
		free := name
		for i := 2; taken[free]; i++ {
			free = fmt.Sprint(name, ".", i)
		}
		taken[free] = true
		if err := fsys.Rename(filepath.Join(from, name), filepath.Join(to, free)); err != nil {
			return err
		}
	}
	if err := fsys.SyncDir(to); err != nil {
		return err
	}
	return fsys.SyncDir(from)
}

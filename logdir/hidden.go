package logdir

import (
	"io/fs"
	"path/filepath"
	"strings"

	"oncelog/internal/vfs"
)

// An import and a restore stage partitions in directories with these prefixes.
const (
	ImportPrefix  = ".import-"
	RestorePrefix = ".restore-"
)

func isStaged(name string) bool {
	return strings.HasPrefix(name, ImportPrefix) || strings.HasPrefix(name, RestorePrefix)
}

// IsHiddenDir reports whether a subdirectory of a log directory is one of those, beginning with a
// dot, that a broker ignores. A topic's name may begin with a dot too, so a partition is told by
// its metadata file.
func IsHiddenDir(fsys vfs.FS, dir, name string) bool {
	if !strings.HasPrefix(name, ".") {
		return false
	}
	_, _, _, ok := ParseDirName(name)
	if !ok || isStaged(name) {
		return true
	}
	_, err := fsys.Stat(filepath.Join(dir, name, MetadataFile))
	return err != nil
}

// IsPartitionDir reports whether an entry of a log directory holds a partition that is neither
// deleted nor being moved. A name such as .Trash-1000 only looks like that of one.
func IsPartitionDir(fsys vfs.FS, dir string, e fs.DirEntry) bool {
	_, _, suffix, ok := ParseDirName(e.Name())
	return ok && suffix == "" && e.IsDir() && !IsHiddenDir(fsys, dir, e.Name())
}

// IsForeignDir is like IsHiddenDir, but only for a directory that no broker has made, such as .zfs.
func IsForeignDir(fsys vfs.FS, dir, name string) bool {
	return name != TruncatedDir && name != DeletedDir && !isStaged(name) &&
		IsHiddenDir(fsys, dir, name)
}

package logdir

import (
	"path/filepath"
	"strings"

	"oncelog/internal/vfs"
)

// IsHiddenDir reports whether a subdirectory of a log directory is one of those, beginning with a
// dot, that a broker ignores. A topic's name may begin with a dot too, so a partition is told by
// its metadata file. An import and a restore stage partitions under their own prefixes.
func IsHiddenDir(fsys vfs.FS, dir, name string) bool {
	if !strings.HasPrefix(name, ".") {
		return false
	}
	_, _, _, ok := ParseDirName(name)
	if !ok || strings.HasPrefix(name, ".import-") || strings.HasPrefix(name, ".restore-") {
		return true
	}
	_, err := fsys.Stat(filepath.Join(dir, name, MetadataFile))
	return err != nil
}

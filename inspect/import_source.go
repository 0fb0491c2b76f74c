package inspect

import (
	"path/filepath"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// LogDirOf returns the log directory of a source of an import, which may be one partition.
func LogDirOf(fsys vfs.FS, source string) string {
	_, _, _, isPartition := logdir.ParseDirName(filepath.Base(source))
	isLogDir, _ := exists(fsys, filepath.Join(source, logdir.PropertiesFile)) // Import checks.
	if isPartition && !isLogDir {
		return filepath.Dir(source)
	}
	return source
}

// IsSecured reports whether a directory has a policy of "oncelog secure" that this user can see.
func IsSecured(fsys vfs.FS, dir string) bool {
	found, err := exists(fsys, filepath.Join(dir, logdir.SecureDir))
	return found && err == nil
}

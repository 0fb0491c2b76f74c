package logdir

import (
	"fmt"
	"path/filepath"
	"strconv"

	"oncelog/internal/vfs"
)

// Horizon is the content of a partition's HorizonFile.
type Horizon struct {
	// Offset follows the last tombstone or transaction marker that compaction has removed.
	Offset int64
	// Covered is the end of the compactions that Offset accounts for. A higher entry in CleanerFile
	// shows that a program that ignores this file has compacted the log.
	Covered int64
}

// ReadHorizon reads the removal horizon of a partition directory.
func ReadHorizon(fsys vfs.FS, dir string) (Horizon, error) {
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, HorizonFile), MaxCheckpointBytes)
	if err != nil {
		return Horizon{}, err
	}
	if rows, _ := checkpointLines(data, 2); len(rows) == 1 {
		offset, err1 := strconv.ParseInt(rows[0][0], 10, 64)
		covered, err2 := strconv.ParseInt(rows[0][1], 10, 64)
		if err1 == nil && err2 == nil && min(offset, covered) >= 0 {
			return Horizon{offset, covered}, nil
		}
	}
	return Horizon{}, fmt.Errorf("%s: %w", HorizonFile, ErrCheckpoint)
}

// WriteHorizon durably replaces the removal horizon of a partition directory.
func WriteHorizon(fsys vfs.FS, dir string, h Horizon) error {
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, HorizonFile),
		fmt.Appendf(nil, "0\n1\n%d %d\n", h.Offset, h.Covered))
}

package logdir

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"oncelog/internal/vfs"
)

// SegmentBases is the content of a partition's SegmentBasesFile.
type SegmentBases struct {
	// Covered is that of the Horizon at the time. A higher one there shows that a program that
	// ignores this file has compacted the log.
	Covered int64
	// Bases ascend. Compaction has changed no segment from the last one on.
	Bases []int64
}

// ReadSegmentBases reads the segment bases of a partition directory.
func ReadSegmentBases(fsys vfs.FS, dir string) (SegmentBases, error) {
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, SegmentBasesFile), MaxCheckpointBytes)
	if err != nil {
		return SegmentBases{}, err
	}
	rows, _ := checkpointLines(data, 1)
	numbers := make([]int64, len(rows))
	for i := 0; i < len(rows) && err == nil; i++ {
		numbers[i], err = strconv.ParseInt(rows[i][0], 10, 64)
	}
	if err != nil || len(numbers) < 2 || !slices.IsSorted(numbers[1:]) {
		return SegmentBases{}, fmt.Errorf("%s: %w", SegmentBasesFile, ErrCheckpoint)
	}
	return SegmentBases{numbers[0], numbers[1:]}, nil
}

// WriteSegmentBases durably replaces the segment bases of a partition directory.
func WriteSegmentBases(fsys vfs.FS, dir string, s SegmentBases) error {
	data := fmt.Appendf(nil, "0\n%d\n%d\n", len(s.Bases)+1, s.Covered)
	for _, base := range s.Bases {
		data = fmt.Appendf(data, "%d\n", base)
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, SegmentBasesFile), data)
}

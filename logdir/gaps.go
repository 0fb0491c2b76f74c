package logdir

import (
	"fmt"
	"path/filepath"
	"strconv"

	"oncelog/internal/vfs"
)

// A Gap is a range of offsets [From, To) without a batch.
type Gap struct{ From, To int64 }

// SegmentGaps is the content of a partition's SegmentGapsFile.
type SegmentGaps struct {
	// Covered is that of the Horizon at the time. A higher one there voids the file.
	Covered int64
	// Gaps may be at the ends of segments.
	Gaps []Gap
}

// ReadSegmentGaps reads the segment gaps of a partition directory.
func ReadSegmentGaps(fsys vfs.FS, dir string) (SegmentGaps, error) {
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, SegmentGapsFile), MaxCheckpointBytes)
	if err != nil {
		return SegmentGaps{}, err
	}
	malformed := fmt.Errorf("%s: %w", SegmentGapsFile, ErrCheckpoint)
	rows, _ := checkpointLines(data, 2)
	var gaps []Gap
	for _, row := range rows {
		from, err1 := strconv.ParseInt(row[0], 10, 64)
		to, err2 := strconv.ParseInt(row[1], 10, 64)
		if err1 != nil || err2 != nil || from > to {
			return SegmentGaps{}, malformed
		}
		gaps = append(gaps, Gap{from, to})
	}
	if len(gaps) == 0 {
		return SegmentGaps{}, malformed
	}
	return SegmentGaps{gaps[0].From, gaps[1:]}, nil
}

// WriteSegmentGaps durably replaces the segment gaps of a partition directory.
func WriteSegmentGaps(fsys vfs.FS, dir string, s SegmentGaps) error {
	data := fmt.Appendf(nil, "0\n%d\n%d %[2]d\n", len(s.Gaps)+1, s.Covered)
	for _, gap := range s.Gaps {
		data = fmt.Appendf(data, "%d %d\n", gap.From, gap.To)
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, SegmentGapsFile), data)
}

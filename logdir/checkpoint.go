package logdir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"oncelog/internal/vfs"
)

// ErrCheckpoint is returned for a checkpoint file that cannot be parsed.
var ErrCheckpoint = errors.New("malformed checkpoint")

// MaxCheckpointBytes limits the size of a checkpoint file that is read. It allows about 250,000
// partitions with the longest topic names.
const MaxCheckpointBytes = 64 << 20

// Key identifies a partition within a log directory.
type Key struct {
	Topic string
	Index int32
}

// String returns the name of the partition's directory.
func (k Key) String() string { return DirName(k.Topic, k.Index) }

// checkpointLines splits a checkpoint into rows of n fields each.
func checkpointLines(data []byte, n int) ([][]string, error) {
	if len(data) == 0 {
		return nil, nil
	}
	lines := strings.Split(strings.TrimRight(string(data), "\r\n"), "\n")
	if len(lines) < 2 || strings.TrimSpace(lines[0]) != "0" {
		return nil, fmt.Errorf("version %.20q: %w", lines[0], ErrCheckpoint)
	}
	count, err := strconv.Atoi(strings.TrimSpace(lines[1]))
	if err != nil || count != len(lines)-2 {
		return nil, fmt.Errorf("count %.20q of %d lines: %w", lines[1], len(lines)-2, ErrCheckpoint)
	}
	rows := make([][]string, 0, count)
	for _, line := range lines[2:] {
		fields := strings.Fields(line)
		if len(fields) != n {
			return nil, fmt.Errorf("line %.40q: %w", line, ErrCheckpoint)
		}
		rows = append(rows, fields)
	}
	return rows, nil
}

func parseOffsets(data []byte) (map[Key]int64, error) {
	rows, err := checkpointLines(data, 3)
	if err != nil {
		return nil, err
	}
	offsets := make(map[Key]int64, len(rows))
	for _, f := range rows {
		index, err1 := strconv.ParseInt(f[1], 10, 32)
		offset, err2 := strconv.ParseInt(f[2], 10, 64)
		if err1 != nil || err2 != nil {
			return nil, fmt.Errorf("line %.40q: %w", strings.Join(f, " "), ErrCheckpoint)
		}
		offsets[Key{f[0], int32(index)}] = offset
	}
	return offsets, nil
}

// FormatOffsets encodes an offset checkpoint, sorted by topic and partition.
func FormatOffsets(offsets map[Key]int64) []byte {
	keys := make([]Key, 0, len(offsets))
	for k := range offsets {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b Key) int {
		if c := strings.Compare(a.Topic, b.Topic); c != 0 {
			return c
		}
		return int(a.Index) - int(b.Index)
	})
	var b bytes.Buffer
	fmt.Fprintf(&b, "0\n%d\n", len(keys))
	for _, k := range keys {
		fmt.Fprintf(&b, "%s %d %d\n", k.Topic, k.Index, offsets[k])
	}
	return b.Bytes()
}

// ReadOffsets reads an offset checkpoint. A missing file counts as empty.
func ReadOffsets(fsys vfs.FS, name string) (map[Key]int64, error) {
	data, err := vfs.ReadFile(fsys, name, MaxCheckpointBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return map[Key]int64{}, nil
	}
	if err != nil {
		return nil, err
	}
	offsets, err := parseOffsets(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Base(name), err)
	}
	return offsets, nil
}

// ReadCheckpoint is like ReadOffsets, but keys the offsets by the name of the partition directory.
func ReadCheckpoint(fsys vfs.FS, name string) (map[string]int64, error) {
	offsets, err := ReadOffsets(fsys, name)
	byName := make(map[string]int64, len(offsets))
	for k, v := range offsets {
		byName[k.String()] = v
	}
	return byName, err
}

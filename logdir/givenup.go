package logdir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// ErrGivenUp is the error for a log directory that the GivenUpFile lists.
var ErrGivenUp = errors.New("this directory was given up, so its partitions are outdated: " +
	"unmount it if it covers its successor, or move all its files away to use it as a new one")

// ReadGivenUp returns the directory ids in the GivenUpFile of a node's metadata directory.
func ReadGivenUp(fsys vfs.FS, dir string) ([][16]byte, error) {
	const maxBytes = 1 << 20
	path := filepath.Join(dir, GivenUpFile)
	data, err := vfs.ReadFile(fsys, path, maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var ids [][16]byte
	for text := range strings.FieldsSeq(string(data)) {
		id, err := protocol.ParseUUID(text)
		if err != nil {
			return nil, fmt.Errorf("%s is damaged; remove it once the disks that were given up "+
				"are gone: %w", path, err)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// WriteGivenUp durably replaces that file. It has one id on each line.
func WriteGivenUp(fsys vfs.FS, dir string, ids [][16]byte) error {
	var data []byte
	for _, id := range ids {
		data = fmt.Appendln(data, protocol.UUID(id))
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, GivenUpFile), data)
}

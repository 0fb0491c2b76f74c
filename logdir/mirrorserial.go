package logdir

import (
	"fmt"
	"path/filepath"

	"oncelog/internal/vfs"
)

// A MirrorSerial is the content of a MirrorSerialFile.
type MirrorSerial struct {
	Serial int64
	Entry  MetadataEntry
}

// A MetadataEntry identifies an entry of the metadata log. Metadata that has gone back in time uses
// the index again. The zero value stands for none.
type MetadataEntry struct {
	Index    int64
	Appended int64 // in Unix nanoseconds, or 0 if that is unknown
	// Version is that of the mirror's state. It also outlasts a recovery of the quorum.
	Version int64
	// Repaired means that the entry ends a repair, which has lost earlier entries.
	Repaired bool
}

// ReadMirrorSerial returns the zero value for a file that is missing or damaged.
func ReadMirrorSerial(fsys vfs.FS, dir string) (s MirrorSerial) {
	const maxBytes = 128
	data, _ := vfs.ReadFile(fsys, filepath.Join(dir, MirrorSerialFile), maxBytes)
	e := &s.Entry
	_, err := fmt.Sscanln(string(data), &s.Serial, &e.Index, &e.Appended, &e.Version, &e.Repaired)
	if err != nil {
		return MirrorSerial{}
	}
	return s
}

// WriteMirrorSerial replaces the file.
func WriteMirrorSerial(fsys vfs.FS, dir string, s MirrorSerial) error {
	e := s.Entry
	data := fmt.Appendln(nil, s.Serial, e.Index, e.Appended, e.Version, e.Repaired)
	return vfs.ReplaceFile(fsys, filepath.Join(dir, MirrorSerialFile), data)
}

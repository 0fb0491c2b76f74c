package logdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"oncelog/internal/vfs"
)

// WriteShutdownMarker durably records a clean shutdown at the given broker epoch.
func WriteShutdownMarker(fsys vfs.FS, dir string, brokerEpoch int64) error {
	data := fmt.Appendf(nil, `{"version":0,"brokerEpoch":%d}`, brokerEpoch)
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, CleanShutdownFile), data)
}

// TakeShutdownMarker reports whether the last shutdown was clean, and durably removes the marker.
// The broker epoch is -1 if it is unknown.
func TakeShutdownMarker(fsys vfs.FS, dir string) (brokerEpoch int64, clean bool, err error) {
	name := filepath.Join(dir, CleanShutdownFile)
	data, err := vfs.ReadFile(fsys, name, maxMetadataBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return -1, false, nil
	}
	if err != nil {
		return -1, false, err
	}
	marker := struct {
		BrokerEpoch int64 `json:"brokerEpoch"`
	}{-1}
	if err := json.Unmarshal(data, &marker); err != nil {
		marker.BrokerEpoch = -1 // older versions of Kafka write an empty marker
	}
	if err := fsys.Remove(name); err != nil {
		return -1, false, err
	}
	return marker.BrokerEpoch, true, fsys.SyncDir(dir)
}

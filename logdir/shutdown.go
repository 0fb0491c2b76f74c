package logdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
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

type bootMarker struct {
	BootID      string `json:"bootId"`
	BrokerEpoch int64  `json:"brokerEpoch"`
}

// WriteBootMarker records that the directory has every record that was written at the broker epoch,
// for as long as the machine runs: the end of a process loses no writes. An epoch that is not
// positive withdraws that. The file is overwritten in place, which works on a full disk.
func WriteBootMarker(fsys vfs.FS, dir string, brokerEpoch int64) error {
	name := filepath.Join(dir, BootFile)
	data, _ := json.Marshal(bootMarker{vfs.BootID(fsys), brokerEpoch})
	f, err := fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err == nil {
		_, err = f.WriteAt(fmt.Appendf(nil, "%-127s\n", data), 0)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return errors.Join(err, fsys.RemoveAll(name))
	}
	return nil
}

// ReadBootMarker returns the epoch of a marker that was written since the machine started, or -1.
func ReadBootMarker(fsys vfs.FS, dir string) (brokerEpoch int64) {
	var m bootMarker
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, BootFile), maxMetadataBytes)
	if err != nil || json.Unmarshal(data, &m) != nil || m.BootID == "" ||
		m.BootID != vfs.BootID(fsys) || m.BrokerEpoch <= 0 {
		return -1
	}
	return m.BrokerEpoch
}

package logdir

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"oncelog/internal/vfs"
)

type shutdownMarker struct {
	Version     int   `json:"version"`
	BrokerEpoch int64 `json:"brokerEpoch"`
	// Paired is set if the boot marker has recorded the shutdown too. Kafka ignores the key.
	Paired bool `json:"paired,omitempty"`
	// Sum goes with Paired, and ties the marker to the logs; see checkpointSum.
	Sum uint32 `json:"sum,omitempty"`
}

// WriteShutdownMarker durably records a clean shutdown at the given broker epoch.
func WriteShutdownMarker(fsys vfs.FS, dir string, brokerEpoch int64) error {
	return shutdownMarker{BrokerEpoch: brokerEpoch}.write(fsys, dir)
}

// WriteMemberShutdown is like WriteShutdownMarker, for a cluster member whose boot marker holds i.
// It records the shutdown there first.
func WriteMemberShutdown(fsys vfs.FS, dir string, brokerEpoch int64, i Integrity) error {
	boot := i.marker()
	boot.Stopped = &brokerEpoch
	if err := boot.write(fsys, dir); err != nil {
		return err
	}
	m := shutdownMarker{BrokerEpoch: brokerEpoch, Paired: true, Sum: checkpointSum(fsys, dir)}
	return m.write(fsys, dir)
}

// checkpointSum returns the CRC-32 of the recovery points, which are the log ends after a clean
// shutdown. A backup that is copied over the directory changes the sum, even if the backup lacks
// the file .boot.
func checkpointSum(fsys vfs.FS, dir string) uint32 {
	data, _ := vfs.ReadFile(fsys, filepath.Join(dir, RecoveryPointFile), MaxCheckpointBytes)
	return crc32.ChecksumIEEE(data) // an unreadable file counts as empty
}

func (m shutdownMarker) write(fsys vfs.FS, dir string) error {
	data, _ := json.Marshal(m)
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, CleanShutdownFile), data)
}

// TakeShutdownMarker reports whether the last shutdown was clean, and durably removes the marker.
// The broker epoch is -1 if it is unknown.
func TakeShutdownMarker(fsys vfs.FS, dir string) (brokerEpoch int64, clean bool, err error) {
	m, clean, err := takeShutdownMarker(fsys, dir)
	return m.BrokerEpoch, clean, err
}

// TakeMemberShutdown is like TakeShutdownMarker, but the boot marker must agree. A restore that
// skips dot files leaves a later shutdown marker beside the old logs and their boot marker.
func TakeMemberShutdown(fsys vfs.FS, dir string) (brokerEpoch int64, clean bool, err error) {
	m, clean, err := takeShutdownMarker(fsys, dir)
	boot, file := readBootMarker(fsys, dir)
	// Kafka, a single node and earlier releases write only the shutdown marker.
	alone := !m.Paired && file != RegistrationFile
	agreed := boot.Stopped != nil && *boot.Stopped == m.BrokerEpoch &&
		m.Sum == checkpointSum(fsys, dir)
	if !alone && !agreed {
		return -1, false, err
	}
	return m.BrokerEpoch, clean, err
}

func takeShutdownMarker(fsys vfs.FS, dir string) (m shutdownMarker, found bool, err error) {
	unknown := shutdownMarker{BrokerEpoch: -1}
	name := filepath.Join(dir, CleanShutdownFile)
	data, err := vfs.ReadFile(fsys, name, maxMetadataBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return unknown, false, nil
	}
	if err != nil {
		return unknown, false, err
	}
	m = unknown
	if err := json.Unmarshal(data, &m); err != nil {
		m = unknown // older versions of Kafka write an empty marker
	}
	if err := fsys.Remove(name); err != nil {
		return unknown, false, err
	}
	return m, true, fsys.SyncDir(dir)
}

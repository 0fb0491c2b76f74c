package partition

import (
	"errors"
	"io/fs"
	"path/filepath"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// An ImportSession gives an offline tool exclusive use of a log directory.
type ImportSession struct {
	lock *logdir.Lock
	fsys vfs.FS
	dir  string
}

// OpenForImport locks a node's log directories and creates missing ones, as a broker does. An empty
// cluster ID means that of the directories. The caller must release every returned session.
func OpenForImport(
	fsys vfs.FS, dirs []string, cluster string, nodeID int32,
) (map[string]*ImportSession, error) {
	failed, err := logdir.FormatEach(fsys, dirs, cluster, nodeID)
	for _, reason := range failed {
		err = errors.Join(err, reason)
	}
	sessions := map[string]*ImportSession{}
	for _, dir := range dirs {
		if err != nil {
			break
		}
		var lock *logdir.Lock
		lock, err = logdir.Acquire(fsys, dir, nodeID)
		if err == nil {
			sessions[dir] = &ImportSession{lock, fsys, dir}
		}
	}
	if err != nil {
		for _, s := range sessions {
			err = errors.Join(err, s.Release())
		}
		return nil, err
	}
	return sessions, nil
}

// Release unlocks the directory.
func (s *ImportSession) Release() error { return s.lock.Release() }

// ClusterID returns the directory's cluster ID.
func (s *ImportSession) ClusterID() string { return s.lock.ClusterID }

// DirectoryID returns the directory's ID.
func (s *ImportSession) DirectoryID() [16]byte { return s.lock.DirectoryID }

// ImportedPartition holds the checkpoint entries of a partition that is being imported.
type ImportedPartition struct {
	Topic         string
	Index         int32
	RecoveryPoint int64 // 0 if nothing is known to be durable
	LogStart      int64 // 0 for the base offset of the first segment
	HighWatermark int64
	Cleaned       int64 // first dirty offset; -1 if never compacted
}

// WriteCheckpoints adds partitions to the checkpoints before their directories are moved in. If
// their source was not shut down cleanly, it also removes the clean-shutdown marker. It is
// idempotent.
func (s *ImportSession) WriteCheckpoints(partitions []ImportedPartition, clean bool) error {
	if !clean {
		err := s.fsys.Remove(filepath.Join(s.dir, logdir.CleanShutdownFile))
		if err == nil {
			err = s.fsys.SyncDir(s.dir)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	for _, checkpoint := range []struct {
		file  string
		entry func(p ImportedPartition) (int64, bool)
	}{
		{logdir.LogStartFile, func(p ImportedPartition) (int64, bool) {
			return p.LogStart, p.LogStart > 0
		}},
		{logdir.HighWatermarkFile, func(p ImportedPartition) (int64, bool) {
			return p.HighWatermark, true
		}},
		{logdir.CleanerFile, func(p ImportedPartition) (int64, bool) {
			return p.Cleaned, p.Cleaned >= 0
		}},
		{logdir.RecoveryPointFile, func(p ImportedPartition) (int64, bool) {
			return p.RecoveryPoint, true
		}},
	} {
		name := filepath.Join(s.dir, checkpoint.file)
		offsets, err := logdir.ReadOffsets(s.fsys, name)
		if err != nil {
			return err
		}
		for _, p := range partitions {
			k := logdir.Key{Topic: p.Topic, Index: p.Index}
			if offset, ok := checkpoint.entry(p); ok {
				offsets[k] = offset
			} else {
				delete(offsets, k)
			}
		}
		if err := vfs.WriteFileAtomic(s.fsys, name, logdir.FormatOffsets(offsets)); err != nil {
			return err
		}
	}
	return nil
}

package topology

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// A snapshot is written once the log has grown by a fraction of the table, which bounds write
// amplification, and at most once per interval. The rest of the log is read at a restart.
const (
	snapshotFraction   = 8
	minSnapshotRecords = 1000
	snapshotInterval   = 5 * time.Second
)

// A busy lane would leave seconds of log to read at a restart. So it uses a shorter interval once
// enough records are unsaved that the snapshot adds only a few bytes per record.
const (
	busyRecords        = 100_000
	busyBytesPerRecord = 128
	busyInterval       = 100 * time.Millisecond
)

// A store holds the table of one lane and its files. It is owned by one goroutine.
type store struct {
	path   string // without extension; "" if there are no files
	onDisk bool
	logger *slog.Logger

	disk   *table.Disk
	memory *table.Memory

	issued       *os.File // nil before the first saveIssued
	issuedFailed bool

	saved   table.Position // of the last snapshot
	savedAt time.Time
	due     <-chan time.Time // nil unless a snapshot is scheduled
	busy    bool             // due is set for busyInterval
	saving  sync.Mutex       // held while a snapshot is written
	saveErr error            // of the last snapshot; guarded by saving
}

func newStore(o *Options, log string, partition int32, logger *slog.Logger) *store {
	s := &store{onDisk: o.OnDisk, logger: logger}
	if o.Dir != "" {
		s.path = filepath.Join(o.Dir, log, strconv.Itoa(int(partition)))
	}
	return s
}

// checkDir creates dir and verifies that it is writable. It tolerates a full disk, which may be
// temporary.
func checkDir(dir string) error {
	if dir == "" {
		return nil
	}
	err := os.MkdirAll(dir, 0o700)
	if err == nil {
		var probe string
		probe, err = os.MkdirTemp(dir, ".probe")
		if err == nil {
			os.Remove(probe)
		}
	}
	if err != nil && !errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("Options.Dir must be a writable directory: %w", err)
	}
	return nil
}

// open returns the table. The first call loads it from its file.
func (s *store) open() (table.Table, error) {
	if !s.onDisk {
		return s.openMemory(), nil
	}
	if s.disk == nil {
		disk, err := table.OpenDisk(s.path + ".db")
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
			return nil, lane.Fatalf("Options.Dir must be a writable directory: %w", err)
		}
		if err != nil {
			return nil, err
		}
		s.disk = disk
	}
	return s.disk, nil
}

func (s *store) openMemory() *table.Memory {
	if s.memory == nil && s.path != "" {
		var err error
		s.memory, err = table.Load(s.path + ".snapshot")
		if err == nil {
			s.saved, _ = s.memory.State()
		} else if !errors.Is(err, fs.ErrNotExist) {
			s.logger.Warn("snapshot ignored, reading the whole log", "error", err)
		}
		s.memory = cmp.Or(s.memory, new(table.Memory))
		s.loadIssued()
	}
	s.memory = cmp.Or(s.memory, new(table.Memory))
	return s.memory
}

// unsaved returns the number of log offsets that the snapshot lacks, and the table's size.
func (s *store) unsaved() (offsets int64, size table.Size) {
	if s.memory == nil || s.path == "" {
		return 0, size
	}
	position, size := s.memory.State()
	if position.LogID != s.saved.LogID || position.Next < s.saved.Next ||
		position.Next == s.saved.Next && position != s.saved {
		return position.Next, size
	}
	return position.Next - s.saved.Next, size
}

// snapshotDue returns a channel, possibly nil, that fires when the owner should call snapshot.
func (s *store) snapshotDue() <-chan time.Time {
	offsets, size := s.unsaved()
	if !s.busy && offsets >= max(size.Bytes/busyBytesPerRecord, busyRecords) {
		s.due = time.After(time.Until(s.savedAt.Add(busyInterval)))
		s.busy = true
	} else if s.due == nil && offsets >= max(size.Keys/snapshotFraction, minSnapshotRecords) {
		s.due = time.After(time.Until(s.savedAt.Add(snapshotInterval)))
	}
	return s.due
}

// snapshot saves the table in the background, unless the last snapshot is still being written.
func (s *store) snapshot() {
	s.due = nil
	s.busy = false
	s.savedAt = time.Now()
	if !s.saving.TryLock() {
		return
	}
	clone := s.memory.Clone()
	s.saved, _ = clone.State()
	go func() {
		defer s.saving.Unlock()
		s.saveErr = clone.Save(s.path + ".snapshot")
		s.warn(s.saveErr)
	}()
}

// close brings the files up to date.
func (s *store) close() {
	s.saving.Lock()
	defer s.saving.Unlock()
	if s.issued != nil {
		s.warn(s.issued.Close())
	}
	if offsets, _ := s.unsaved(); offsets > 0 || s.saveErr != nil {
		s.warn(s.memory.Save(s.path + ".snapshot"))
	} else if s.disk != nil {
		s.warn(s.disk.Close())
	}
}

func (s *store) warn(err error) {
	if err != nil {
		s.logger.Warn("cannot save the table; the next start reads more of the log", "error", err)
	}
}

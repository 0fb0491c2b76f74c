package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"oncelog/internal/vfs"
)

// The log and the snapshots hold credentials, so other users cannot read them.
const (
	storeMode     = 0o640
	snapshotsMode = 0o750
)

// Open verifies and opens the store of a single voter in dir, which it creates if necessary. It
// repairs damage that loses nothing, and returns a *DamageError for other damage. Raft's snapshot
// store logs to raftLogger.
func Open(dir string, logger *slog.Logger, raftLogger hclog.Logger) (*Store, error) {
	return open(dir, true, logger, raftLogger)
}

// SkipSyncs makes later writes fast, and unsafe against a power loss. It is for tests, and must be
// called before s is used.
func (s *Store) SkipSyncs() {
	s.db.NoSync = true
	s.db.NoGrowSync = true
}

// OpenMember is like [Open] for one of several voters, whose term and vote are durable at once.
func OpenMember(dir string, logger *slog.Logger, raftLogger hclog.Logger) (*Store, error) {
	return open(dir, false, logger, raftLogger)
}

func open(
	dir string, singleVoter bool, logger *slog.Logger, raftLogger hclog.Logger,
) (*Store, error) {
	if err := vfs.MakeDir(vfs.OS, dir); err != nil {
		return nil, err
	}
	if err := checkPresent(dir); err != nil {
		return nil, err
	}
	s, err := openStore(filepath.Join(dir, storeFile), singleVoter, logger)
	if err != nil {
		return nil, err
	}
	err = prepareSnapshots(dir, s.opened, logger)
	if err == nil {
		s.snapshots, err = raft.NewFileSnapshotStoreWithLogger(dir, retainedSnapshots, raftLogger)
	}
	var snapshots []*raft.SnapshotMeta
	if err == nil {
		snapshots, err = s.snapshots.List()
	}
	if err == nil {
		err = s.StoreLogs(s.opened.unlinked)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	makePrivate(dir, logger)
	if s.last == 0 && len(snapshots) == 0 && (singleVoter || indexOf(s.stable[keyTerm]) <= 1) {
		// Raft would mistake a stored term for a completed bootstrap. No vote is cast in term 1.
		delete(s.stable, keyTerm)
	}
	return s, nil
}

// makePrivate withdraws the access that earlier releases gave to other users. Some file systems do
// not allow that, so a failure is only logged.
func makePrivate(dir string, logger *slog.Logger) {
	const others = 0o007
	for _, name := range []string{storeFile, snapshotsDir} {
		name = filepath.Join(dir, name)
		st, err := os.Stat(name)
		if err == nil && st.Mode()&others != 0 {
			err = os.Chmod(name, st.Mode()&^others)
		}
		if err != nil {
			logger.Warn("other users can read the metadata", slog.Any("error", err))
		}
	}
}

// openStore verifies a store file and opens it. A file without a committed transaction is replaced.
func openStore(name string, singleVoter bool, logger *slog.Logger) (*Store, error) {
	file, err := openLocked(name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	found, err := verifyStore(file, nil)
	if err != nil {
		return nil, errors.Join(wrapDamage(name, err), file.Close())
	}
	if err := repairStore(file, found, logger); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	db, err := bbolt.Open(name, storeMode, &bbolt.Options{
		OpenFile:        func(string, int, os.FileMode) (*os.File, error) { return file, nil },
		Timeout:         storeLockTimeout,
		NoFreelistSync:  true,
		FreelistType:    bbolt.FreelistMapType,
		InitialMmapSize: storeInitialSize,
	})
	if err != nil {
		return nil, fileError(name, err)
	}
	s := &Store{
		db:          db,
		file:        file,
		opened:      found,
		singleVoter: singleVoter,
		logger:      logger,
		closing:     make(chan struct{}),
		stable:      map[string][]byte{},
		unwritten:   map[string][]byte{},
		first:       found.first,
		last:        found.last,
	}
	maps.Copy(s.stable, found.stable)
	s.ballast.name = filepath.Join(filepath.Dir(name), ballastFile)
	if err := s.ballast.acquire(); isDiskFull(err) {
		// CheckSpace reports the error later.
		s.logger.Debug("no space for the metadata reserve file", slog.Any("error", err))
	} else if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

// repairStore prepares a verified file for bbolt. It resets a blank file and writes back corrected
// meta pages.
func repairStore(file *os.File, found storeSummary, logger *slog.Logger) error {
	dir := filepath.Dir(file.Name())
	if found.blank {
		// Remove the empty snapshot directory first. While it exists, a short file counts as
		// damaged.
		err := os.Remove(filepath.Join(dir, snapshotsDir))
		if errors.Is(err, fs.ErrExist) {
			return wrapDamage(file.Name(), corruptf("it is empty although there are snapshots"))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := errors.Join(syncDir(dir), syncDir(filepath.Dir(dir))); err != nil {
			return err
		}
		return file.Truncate(0)
	}
	for at, m := range found.corrected {
		logger.Warn("correcting a flipped bit in the metadata; nothing is lost, but check the disk",
			slog.String("file", file.Name()))
		if _, err := file.WriteAt(m[:], at); err != nil {
			return err
		}
		if err := file.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// openLocked opens a store file with the lock that bbolt takes: shared for reading, else exclusive.
func openLocked(name string, flag int) (*os.File, error) {
	f, err := os.OpenFile(name, flag, storeMode)
	if err != nil {
		return nil, err
	}
	if err := lockFile(f, flag); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), f.Close())
	}
	return f, nil
}

func syncDir(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

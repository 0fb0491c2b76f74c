package raftstore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"sync"
	"time"

	"oncelog/internal/sysmon"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

const (
	storeFile         = "metadata.db" // bbolt: raft's log, term and vote
	ballastFile       = "reserve"     // see type ballast
	retainedSnapshots = 2             // snapshots kept, in snapshots/
	storeInitialSize  = 1 << 20       // initial size of the memory map and the file
	storeLockTimeout  = time.Second   // how long to wait for another process's lock
	retryInterval     = time.Second   // between write attempts on a full disk
)

var (
	bucketLog    = []byte("log")    // big-endian index -> entry
	bucketStable = []byte("stable") // raft's key -> its value

	// errNotFound reports a missing key. Raft matches its text.
	errNotFound = errors.New("not found")
)

// Store keeps raft's log and stable values (term and vote) in one bbolt file. Each change of the
// log is one transaction with two fdatasyncs. A Store is safe for concurrent use.
//
// A single voter's stable values are deferred to the next transaction, which saves four
// transactions at startup. That is safe because no peer has seen the term or vote, and no entry
// carries it yet. With other voters, each value is durable when Set returns.
//
// On a full disk, a write releases the ballast and is retried once. If it still fails, a later
// write may succeed. Any other failure is permanent, because the kernel may have dropped pages that
// never reached the disk.
type Store struct {
	db          *bbolt.DB
	file        *os.File // owned by db
	snapshots   raft.SnapshotStore
	opened      storeSummary // the state of the file when it was opened
	singleVoter bool
	logger      *slog.Logger
	closing     chan struct{} // closed by Interrupt
	interrupt   sync.Once

	mu          sync.Mutex
	stable      map[string][]byte // all stable values, including unwritten ones
	unwritten   map[string][]byte // stable values that are not yet on disk
	err         error             // the permanent failure, if any
	writeErr    error             // the result of the last write
	ballast     ballast
	first, last uint64 // indexes in the log, 0 if it is empty
}

// Log returns the log store to pass to raft. Unlike s itself, it never compacts entries that follow
// the older snapshot.
func (s *Store) Log() raft.LogStore { return fallbackLog{s} }

// Snapshots returns the snapshot store to pass to raft.
func (s *Store) Snapshots() raft.SnapshotStore { return s.snapshots }

// CheckSpace reacquires the ballast if necessary. While it returns an error, the caller must not
// propose new entries.
func (s *Store) CheckSpace() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ballast.held {
		return nil
	}
	if err := s.ballast.acquire(); err != nil {
		return err
	}
	s.logger.Info("disk space for metadata is available again")
	return nil
}

// Err returns the store's permanent failure, or nil.
func (s *Store) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// LastWriteError returns the error of the last write.
func (s *Store) LastWriteError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.err, s.writeErr)
}

// Interrupt makes Set fail instead of waiting for disk space, so that raft can shut down.
func (s *Store) Interrupt() { s.interrupt.Do(func() { close(s.closing) }) }

// Close writes any deferred stable values and closes the file.
func (s *Store) Close() error {
	s.Interrupt()
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	if len(s.unwritten) > 0 && s.err == nil && (s.writeErr == nil || !s.singleVoter) {
		err = s.updateLocked(func(*bbolt.Tx) error { return nil })
	}
	return errors.Join(err, s.db.Close())
}

// updateLocked commits change and the unwritten stable values in one transaction. It may call
// change twice.
func (s *Store) updateLocked(change func(*bbolt.Tx) error) error {
	if s.err != nil {
		return s.err
	}
	err := s.commitLocked(change)
	if isDiskFull(err) && s.ballast.release() {
		s.logger.Error("no space left, released the metadata reserve file", slog.Any("error", err))
		err = s.commitLocked(change)
	}
	s.writeErr = err
	switch {
	case err == nil:
		clear(s.unwritten)
	case !isDiskFull(err):
		s.err = fmt.Errorf("metadata store has failed: %w", err)
		return s.err
	}
	return err
}

func (s *Store) commitLocked(change func(*bbolt.Tx) error) error {
	sysmon.Block()
	defer sysmon.Unblock()
	// Avoid db.Update: after a panic it walks the damaged tree in another goroutine, where a fault
	// cannot be caught.
	return fileError(s.file.Name(), catchFaults(func() error {
		tx, err := s.db.Begin(true)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := change(tx); err != nil {
			return err
		}
		stable := maps.Clone(s.stable)
		maps.Copy(stable, s.unwritten)
		if err := writeStable(tx, stable); err != nil {
			return err
		}
		return tx.Commit()
	}))
}

// logBounds returns the indexes of the first and the last entry.
func logBounds(tx *bbolt.Tx) (first, last uint64) {
	b := tx.Bucket(bucketLog)
	if b == nil {
		return 0, 0
	}
	lo, _ := b.Cursor().First()
	if lo == nil {
		return 0, 0
	}
	hi, _ := b.Cursor().Last()
	return indexOf(lo), indexOf(hi)
}

// FirstIndex returns the index of the oldest entry, or 0 if the log is empty.
func (s *Store) FirstIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first, nil
}

// LastIndex returns the index of the newest entry, or 0 if the log is empty.
func (s *Store) LastIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last, nil
}

// GetLog reads one entry, or returns raft.ErrLogNotFound.
func (s *Store) GetLog(index uint64, l *raft.Log) error {
	return s.db.View(func(tx *bbolt.Tx) error {
		b := tx.Bucket(bucketLog)
		if b == nil {
			return raft.ErrLogNotFound
		}
		v := b.Get(logKey(index))
		if v == nil {
			return raft.ErrLogNotFound
		}
		return decodeLog(v, index, l)
	})
}

// StoreLog appends one entry.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries atomically. Entries that would leave a gap replace the log: they follow
// a snapshot that the leader has sent.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	replace := s.last > 0 && logs[0].Index > s.last+1
	err := s.updateLocked(func(tx *bbolt.Tx) error {
		if replace {
			if err := tx.DeleteBucket(bucketLog); err != nil {
				return err
			}
		}
		b, err := tx.CreateBucketIfNotExists(bucketLog)
		if err != nil {
			return err
		}
		b.FillPercent = 0.95 // entries are appended, so pages fill up
		for _, l := range logs {
			if err := b.Put(logKey(l.Index), encodeLog(l)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if s.first == 0 || replace {
		s.first = logs[0].Index
	}
	s.last = logs[len(logs)-1].Index
	return nil
}

// DeleteRange deletes the entries from lo to hi inclusive. Raft calls it to compact the log and to
// truncate conflicting entries.
func (s *Store) DeleteRange(lo, hi uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := uint64(0)
	last := uint64(0)
	err := s.updateLocked(func(tx *bbolt.Tx) error {
		b := tx.Bucket(bucketLog)
		if b == nil {
			return nil
		}
		for i := max(lo, s.first); i <= min(hi, s.last); i++ {
			if err := b.Delete(logKey(i)); err != nil {
				return err
			}
		}
		first, last = logBounds(tx)
		return nil
	})
	if err == nil {
		s.first = first
		s.last = last
	}
	return err
}

// Set stores a stable value.
func (s *Store) Set(key, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.stable[string(key)]; ok && string(old) == string(value) {
		return nil
	}
	v := append([]byte(nil), value...)
	before := maps.Clone(s.unwritten)
	s.unwritten[string(key)] = v
	if !s.singleVoter {
		if err := s.persistLocked(); err != nil {
			s.unwritten = before
			return err
		}
	}
	s.stable[string(key)] = v
	return nil
}

// persistLocked writes the stable values. Raft panics if that fails, so on a full disk it retries
// until the store is interrupted. It releases mu while it waits.
func (s *Store) persistLocked() error {
	for {
		err := s.updateLocked(func(*bbolt.Tx) error { return nil })
		if !isDiskFull(err) {
			return err
		}
		s.mu.Unlock()
		select {
		case <-time.After(retryInterval):
			s.mu.Lock()
		case <-s.closing:
			s.mu.Lock()
			return err
		}
	}
}

// Get returns a stable value.
func (s *Store) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := s.stable[string(key)]
	if !ok {
		return nil, errNotFound
	}
	return append([]byte(nil), v...), nil
}

// SetUint64 stores a stable number.
func (s *Store) SetUint64(key []byte, v uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, v))
}

// GetUint64 returns a stable number.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	v, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, fmt.Errorf("%w: stable value %q has %d bytes", ErrCorrupt, key, len(v))
	}
	return binary.BigEndian.Uint64(v), nil
}

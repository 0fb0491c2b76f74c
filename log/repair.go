package log

import (
	"errors"
	"fmt"
	"os"
)

// NeedsIndexRepair reports whether a read has found a wrong index entry. Such reads scan from the
// start of the segment until RepairIndexes is called.
func (l *Log) NeedsIndexRepair() bool { return l.dir.needsRepair.Load() }

// markBadIndex records that the segment's offset index has a wrong entry.
func (s *segment) markBadIndex() {
	s.badIndex.Store(true)
	s.dir.needsRepair.Store(true)
}

// RepairIndexes durably rebuilds the indexes in which reads found wrong entries, and returns the
// base offsets of their segments. The caller must hold the owner's lock. Reads are not blocked.
//
// After an error the batches are unchanged, but the segment may lack its indexes. ErrCorrupt means
// that the .log itself is damaged.
func (l *Log) RepairIndexes() (bases []int64, err error) {
	if err := l.dir.writable(); err != nil {
		return nil, err
	}
	l.replaceMu.Lock()
	defer l.replaceMu.Unlock()
	l.dir.needsRepair.Store(false)
	for _, s := range *l.segments.Load() {
		if !s.badIndex.Swap(false) {
			continue
		}
		if err := s.rebuildIndexes(int64(l.settings.IndexIntervalBytes)); err != nil {
			return bases, fmt.Errorf("index of %s: %w", s.data.path(), err)
		}
		bases = append(bases, s.base)
	}
	return bases, nil
}

func (s *segment) rebuildIndexes(interval int64) error {
	if err := s.loadAppendState(); err != nil {
		return err
	}
	f, err := s.dir.fs.OpenFile(s.data.path(), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	s.startReindex()
	found, cause, err := s.scan(f, s.emptyExtent(), interval, nil)
	if err != nil {
		return err
	}
	// Remove the old .index first, so that a crash leaves a missing index instead of a torn one.
	if s.offsets.exists {
		s.offsets.drop()
		if err := errors.Join(s.dir.removeIfExists(s.offsets.path()), s.dir.sync()); err != nil {
			return err
		}
		s.offsets.exists = false
	}
	if err := s.sealIndexes(); err != nil {
		return err
	}
	if found.size < s.size.Load() {
		return fmt.Errorf("%s at %d: %w", s.data.path(), found.size, cause)
	}
	return errors.Join(s.syncIndexes(), s.dir.sync())
}

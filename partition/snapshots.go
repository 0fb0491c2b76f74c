package partition

import (
	"errors"
	"slices"

	"oncelog/idempotence"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

// maxSnapshotBytes limits the size of a snapshot that is read. It allows about 20 million
// producers.
const maxSnapshotBytes = 1 << 30

// maxCheapReplayBytes is the amount of log that is cheaper to replay than to cover with a snapshot.
// It matters on a node with thousands of small partitions.
const maxCheapReplayBytes = 64 << 10

// maxMidSegmentSnapshots is the number of snapshots kept that are not at a segment base: one for
// the checkpointed recovery point and one for the next.
const maxMidSegmentSnapshots = 2

// snapshotStore manages a partition's producer snapshots and their window files. It is guarded by
// Partition.mu, except that read and endTxns use only the files and need no lock.
type snapshotStore struct {
	*storage
	offsets    []int64 // of all snapshots, sorted
	midSegment []int64 // of those written for a recovery point, sorted
}

// restore fills an empty table with the producer state at end, from a snapshot and the batches
// after it.
func (s *snapshotStore) restore(table *idempotence.Table, end int64) error {
	return s.restoreAt(s.env.openedAt.UnixMilli(), table, end)
}

// restoreAt is like restore, with now as the append time of the replayed batches.
func (s *snapshotStore) restoreAt(now int64, table *idempotence.Table, end int64) error {
	from, err := s.loadNewest(table, end, now)
	if err != nil {
		return err
	}
	return s.replayAt(now, table, from, end, nil)
}

// loadNewest loads the newest usable snapshot at or below end into table and returns its offset. If
// there is none, it returns the base offset of the first segment. Data below the log start offset
// counts while it is on disk, because a producer may still retry such a batch.
//
// Damaged snapshots are removed. A snapshot with a damaged window file is used only if no older one
// is intact and the log cannot be replayed from offset 0.
func (s *snapshotStore) loadNewest(table *idempotence.Table, end, now int64) (int64, error) {
	first := s.log.First()
	type candidate struct {
		offset  int64
		entries []idempotence.Entry
	}
	var withoutWindows *candidate
	for _, offset := range slices.Backward(slices.Clone(s.offsets)) {
		if offset > end || offset < first {
			continue
		}
		entries, windows, err := s.read(offset)
		switch {
		case err == nil:
			table.Restore(entries, windows, now)
			return offset, nil
		case entries != nil && withoutWindows == nil:
			s.logger().Warn("window file is unusable", "offset", offset, "err", err)
			withoutWindows = &candidate{offset, entries}
		case !isNotExist(err) && !errors.Is(err, idempotence.ErrSnapshot) &&
			!errors.Is(err, vfs.ErrTooLarge):
			return 0, err
		case entries == nil:
			s.logger().Warn("producer snapshot is unusable", "offset", offset, "err", err)
			if err := s.remove(offset); err != nil {
				return 0, err
			}
		}
	}
	if withoutWindows != nil && first > 0 {
		table.Restore(withoutWindows.entries, nil, now)
		return withoutWindows.offset, nil
	}
	return first, nil
}

// read parses a snapshot and its window file. If only the window file is unusable, it returns
// non-nil entries along with the error.
func (s *snapshotStore) read(offset int64) ([]idempotence.Entry, []idempotence.Window, error) {
	data, err := vfs.ReadFile(s.env.fsys, s.path(offset, log.ExtSnapshot), maxSnapshotBytes)
	if err != nil {
		return nil, nil, err
	}
	entries, err := idempotence.ParseSnapshot(data)
	if err != nil {
		return nil, nil, err
	}
	windowData, err := vfs.ReadFile(s.env.fsys, s.path(offset, logdir.ExtWindow), maxSnapshotBytes)
	if isNotExist(err) {
		return entries, nil, nil // written by Kafka, or without producers
	}
	if err != nil {
		return entries, nil, err
	}
	windows, err := idempotence.ParseWindows(windowData, data)
	return entries, windows, err
}

// write saves table as the producer state at offset. It only logs errors, because a missing
// snapshot merely lengthens a replay, and retention requests it again.
func (s *snapshotStore) write(table *idempotence.Table, offset int64) {
	if n := len(s.offsets); offset == 0 || n > 0 && s.offsets[n-1] >= offset {
		return
	}
	snapshot := table.AppendSnapshot(nil)
	var err error
	if producers, _ := table.Len(); producers > 0 {
		err = s.writeFile(offset, logdir.ExtWindow, table.AppendWindows(nil, snapshot))
	}
	if err == nil {
		err = s.writeFile(offset, log.ExtSnapshot, snapshot)
	}
	if err != nil {
		s.logger().Warn("cannot write producer snapshot", "offset", offset, "err", err)
		return
	}
	s.offsets = append(s.offsets, offset)
}

// writeMidSegment saves the producer state for a recovery point within a segment, and removes the
// oldest such snapshots.
func (s *snapshotStore) writeMidSegment(table *idempotence.Table, end int64) error {
	n := len(s.offsets)
	s.write(table, end)
	if len(s.offsets) == n {
		return nil // The snapshot already exists, or could not be written.
	}
	s.midSegment = append(s.midSegment, end)
	for len(s.midSegment) > maxMidSegmentSnapshots {
		offset := s.midSegment[0]
		s.midSegment = s.midSegment[1:]
		if floorBase(s.log, offset) == offset {
			continue // The file has become the snapshot of a segment base.
		}
		if err := s.remove(offset); err != nil {
			return err
		}
	}
	return nil
}

// writeAtShutdown saves the producer state at the log end offset, unless there are no producers and
// the replay is cheap.
func (s *snapshotStore) writeAtShutdown(table *idempotence.Table) {
	end := s.log.End()
	if producers, _ := table.Len(); producers == 0 {
		from := s.log.Start()
		if n := len(s.offsets); n > 0 {
			from = max(from, s.offsets[n-1])
		}
		if bytes, err := s.log.Distance(from, end); err == nil && bytes <= maxCheapReplayBytes {
			return
		}
	}
	s.write(table, end)
}

// writeFile writes a snapshot or window file. The log syncs it before the recovery point passes it.
// Until then, its checksum detects a torn write.
func (s *snapshotStore) writeFile(offset int64, ext string, data []byte) error {
	err := s.log.WriteSidecar(offset, ext, func(f vfs.File) error {
		if _, err := f.WriteAt(data, 0); err != nil {
			return err
		}
		return f.Truncate(int64(len(data)))
	})
	if err != nil {
		return errors.Join(err, s.removeFile(offset, ext))
	}
	return nil
}

func (s *snapshotStore) removeFile(offset int64, ext string) error {
	s.log.ForgetSidecar(offset, ext)
	return removeIfExists(s.env.fsys, s.path(offset, ext))
}

// remove deletes a snapshot and its window file.
func (s *snapshotStore) remove(offset int64) error {
	s.offsets = slices.DeleteFunc(s.offsets, func(o int64) bool { return o == offset })
	return errors.Join(s.removeFile(offset, log.ExtSnapshot),
		s.removeFile(offset, logdir.ExtWindow))
}

// removeBelow deletes the snapshots below offset.
func (s *snapshotStore) removeBelow(offset int64) error {
	for len(s.offsets) > 0 && s.offsets[0] < offset {
		if err := s.remove(s.offsets[0]); err != nil {
			return err
		}
	}
	return nil
}

// removeFrom deletes the snapshots at or above offset.
func (s *snapshotStore) removeFrom(offset int64) error {
	s.midSegment = slices.DeleteFunc(s.midSegment, func(o int64) bool { return o >= offset })
	for n := len(s.offsets); n > 0 && s.offsets[n-1] >= offset; n-- {
		if err := s.remove(s.offsets[n-1]); err != nil {
			return err
		}
	}
	return nil
}

// removeOrphans deletes unneeded snapshots after the log was opened, and the window files in names
// that have no snapshot. It keeps the snapshots at segment bases, the newest one in the active
// segment, and the one at resumed, from which recovery started (-1 for none).
func (s *snapshotStore) removeOrphans(names []string, resumed int64) error {
	segments := s.log.Segments()
	end := s.log.End()
	active := floorBase(s.log, end)
	newest := int64(-1)
	for _, offset := range s.offsets {
		if offset <= end {
			newest = max(newest, offset)
		}
	}
	var kept []int64
	var errs []error
	for _, offset := range s.offsets {
		switch {
		case isBase(segments, offset):
		case offset == resumed && offset <= end:
			s.midSegment = []int64{offset}
		case offset == newest && offset > active:
		default:
			errs = append(errs, s.removeFile(offset, log.ExtSnapshot))
			continue
		}
		kept = append(kept, offset)
	}
	s.offsets = kept
	for _, offset := range offsetsOf(names, logdir.ExtWindow) {
		if !slices.Contains(kept, offset) {
			errs = append(errs, s.removeFile(offset, logdir.ExtWindow))
		}
	}
	return errors.Join(errs...)
}

// endTxns durably rewrites a snapshot without the open transactions of the given producers.
func (s *snapshotStore) endTxns(offset int64, producers []int64) error {
	entries, windows, err := s.read(offset)
	if entries == nil {
		if isNotExist(err) {
			return nil
		}
		return err
	}
	for i := range entries {
		if slices.Contains(producers, entries[i].ProducerID) {
			entries[i].TxnFirstOffset = -1
		}
	}
	table := idempotence.New()
	table.Restore(entries, windows, s.env.clock.Now().UnixMilli())
	return s.writeAtomic(table, offset)
}

// rebuild durably writes the snapshot at the base of a segment, if it is missing.
func (s *snapshotStore) rebuild(base int64) error {
	if slices.Contains(s.offsets, base) {
		return nil
	}
	// A trial write keeps each attempt on a full disk from replaying a segment.
	err := errors.Join(s.writeFile(base, logdir.ExtWindow, []byte{0}), s.remove(base))
	table := idempotence.New()
	if err == nil {
		err = s.restoreAt(s.env.clock.Now().UnixMilli(), table, base)
	}
	if err == nil {
		err = s.writeAtomic(table, base)
	}
	if err != nil {
		return errors.Join(err, s.remove(base))
	}
	s.offsets = append(s.offsets, base)
	slices.Sort(s.offsets)
	return nil
}

// writeAtomic writes a snapshot that the recovery point may have passed.
func (s *snapshotStore) writeAtomic(table *idempotence.Table, offset int64) error {
	snapshot := table.AppendSnapshot(nil)
	windowData := table.AppendWindows(nil, snapshot)
	err := vfs.WriteFileAtomic(s.env.fsys, s.path(offset, logdir.ExtWindow), windowData)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(s.env.fsys, s.path(offset, log.ExtSnapshot), snapshot)
}

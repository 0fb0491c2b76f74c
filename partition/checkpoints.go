package partition

import (
	"bytes"
	"cmp"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/partition/internal/checkpoint"
)

// cleanerCheckpointDelay defers the cleaner checkpoint so that many compactions share one write.
const cleanerCheckpointDelay = time.Second

// checkpointOffsets is the content of a log directory's offset checkpoints.
type checkpointOffsets struct {
	recovery, start, highWatermark, cleaner map[logdir.Key]int64
	aborts                                  checkpoint.Aborts
}

// readCheckpoints reads the offset checkpoints. An unreadable one counts as empty, which lengthens
// recovery.
func (s *LogDir) readCheckpoints() checkpointOffsets {
	read := func(name string) map[logdir.Key]int64 {
		offsets, err := logdir.ReadOffsets(s.env.fsys, filepath.Join(s.dir, name))
		if err != nil {
			s.env.logger.Warn("checkpoint is unusable", "dir", s.dir, "file", name, "err", err)
			offsets = map[logdir.Key]int64{}
		}
		return offsets
	}
	aborts, err := checkpoint.ReadAborts(s.env.fsys, filepath.Join(s.dir, checkpoint.AbortsFile))
	if isNotExist(err) { // stays absent until a transaction is aborted
		s.checkpoints.written[checkpoint.AbortsFile] = aborts.Format()
	} else if err != nil {
		s.env.logger.Warn("checkpoint is unusable",
			"dir", s.dir, "file", checkpoint.AbortsFile, "err", err)
	}
	return checkpointOffsets{
		read(logdir.RecoveryPointFile), read(logdir.LogStartFile), read(logdir.HighWatermarkFile),
		read(logdir.CleanerFile), aborts,
	}
}

// checkpointTask wraps a checkpoint write for use in the background. It logs the first of
// consecutive errors, and reports storage errors because the whole directory may have failed. A
// retry is safe, since each write uses a new file.
func (s *LogDir) checkpointTask(write func() error) func() {
	var failing atomic.Bool
	return func() {
		err := write()
		if repeated := failing.Swap(err != nil); err != nil && !repeated {
			s.env.logger.Error("cannot write checkpoint", "dir", s.dir, "err", err)
		}
		s.env.reportError(err)
	}
}

// checkpointAll writes the checkpoints that are out of date.
func (s *LogDir) checkpointAll() error {
	return errors.Join(s.checkpointRecoveryPoints(), s.checkpointHighWatermarks(),
		s.checkpointCleaned())
}

// checkpointRecoveryPoints writes the recovery points and the log start offsets.
func (s *LogDir) checkpointRecoveryPoints() error {
	return s.recoveryWriter.Write(s.writeRecoveryPoints)
}

func (s *LogDir) writeRecoveryPoints() error {
	recovery := map[logdir.Key]int64{}
	start := map[logdir.Key]int64{}
	aborts := checkpoint.Aborts{}
	for p := range s.All() {
		k := p.key
		if p.log == nil {
			copyEntry(recovery, s.checkpoints.initial.recovery, k)
			copyEntry(start, s.checkpoints.initial.start, k)
			aborts[k] = s.checkpoints.initial.aborts[k]
			continue
		}
		recovery[k] = p.log.RecoveryPoint()
		if p.producers.txns != nil {
			aborts[k] = p.producers.txns.countsBelow(recovery[k])
		}
		if segments := p.log.Segments(); len(segments) > 0 && p.log.Start() > segments[0].Base {
			start[k] = p.log.Start()
		}
	}
	if err := s.writeFile(checkpoint.AbortsFile, aborts.Format()); err != nil {
		return err
	}
	if err := s.writeCheckpoint(logdir.RecoveryPointFile, recovery); err != nil {
		return err
	}
	return s.writeCheckpoint(logdir.LogStartFile, start)
}

func (s *LogDir) checkpointHighWatermarks() error {
	return s.watermarkWriter.Write(s.writeHighWatermarks)
}

func (s *LogDir) writeHighWatermarks() error {
	offsets := map[logdir.Key]int64{}
	for p := range s.All() {
		if p.log == nil {
			copyEntry(offsets, s.checkpoints.initial.highWatermark, p.key)
			continue
		}
		offsets[p.key] = p.view.highWatermark()
	}
	return s.writeCheckpoint(logdir.HighWatermarkFile, offsets)
}

// checkpointCleaned writes the first dirty offset of each compacted log.
func (s *LogDir) checkpointCleaned() error { return s.cleanerWriter.Write(s.writeCleaned) }

func (s *LogDir) writeCleaned() error {
	offsets := map[logdir.Key]int64{}
	for p := range s.All() {
		if firstDirty, compacted := p.cleaning.checkpoint(); compacted {
			offsets[p.key] = firstDirty
		}
	}
	if len(offsets) == 0 && len(s.checkpoints.initial.cleaner) == 0 && !s.cleanerFileWritten {
		return nil
	}
	s.cleanerFileWritten = true
	return s.writeCheckpoint(logdir.CleanerFile, offsets)
}

func copyEntry(to, from map[logdir.Key]int64, k logdir.Key) {
	if v, ok := from[k]; ok {
		to[k] = v
	}
}

func (s *LogDir) writeCheckpoint(name string, offsets map[logdir.Key]int64) error {
	return s.writeFile(name, logdir.FormatOffsets(offsets))
}

// writeFile durably writes a checkpoint file, unless its content is unchanged.
func (s *LogDir) writeFile(name string, data []byte) error {
	s.checkpoints.Lock()
	defer s.checkpoints.Unlock()
	if bytes.Equal(data, s.checkpoints.written[name]) {
		return nil
	}
	err := vfs.ReplaceFile(s.env.fsys, filepath.Join(s.dir, name), data)
	if err == nil {
		err = s.env.dirSync.sync(s.env.dirSync.changed())
	}
	if err != nil {
		return err
	}
	s.checkpoints.written[name] = data
	return nil
}

// markRemoved finds the partitions that the checkpoints list although they were removed before a
// crash, so that a new partition of the same name does not inherit their offsets.
func (s *LogDir) markRemoved(initial checkpointOffsets) {
	for _, offsets := range []map[logdir.Key]int64{
		initial.recovery, initial.start, initial.highWatermark, initial.cleaner,
	} {
		for k, offset := range offsets {
			if offset > 0 && s.Get(k.Topic, k.Index) == nil {
				s.markCheckpointsStale(k)
			}
		}
	}
}

// checkLosses compares the loaded replicas with their checkpoints. A node that has lost records
// must leave the ISR, even after a clean shutdown. deleted lists the -delete directories, whose
// partitions a checkpoint may still list.
func (s *LogDir) checkLosses(initial checkpointOffsets, deleted []string) {
	removed := map[logdir.Key]bool{}
	outdated := false
	for _, k := range s.Kept() { // So far, these are only the ones whose move was interrupted.
		removed[logdir.Key{Topic: k.Topic, Index: k.Index}] = true
	}
	for _, name := range deleted {
		topic, index, _, _ := logdir.ParseDirName(name)
		if !strings.HasSuffix(name, supersededSuffix) {
			removed[logdir.Key{Topic: topic, Index: index}] = true
		}
	}
	for _, offsets := range []map[logdir.Key]int64{initial.recovery, initial.highWatermark} {
		for k, reached := range offsets {
			switch p := s.Get(k.Topic, k.Index); {
			case reached == 0, p != nil && p.retryLoad:
			case p == nil && removed[k]:
				outdated = true
			case p != nil && p.log == nil && !p.damaged && !p.id.IsZero():
				// An I/O error shows no loss. The checkpoints keep the offsets for the next start.
				s.markUnverified()
			case p == nil || p.log == nil || p.log.End() < reached:
				// The other partitions have logged why.
				if p == nil && s.brokerConfig().Clustered() {
					s.env.loggerFor(k).Warn("records are lost: the partition is missing",
						"dir", s.dir, "checkpoint", reached)
				}
				s.markLost()
				outdated = true
			}
		}
	}
	_ = s.markBoot(*s.integrity.Load())
	// The old offsets would mark new appends as durable and committed. They are also the evidence
	// of the loss, so they are replaced only after the boot marker has recorded it.
	if outdated {
		s.env.recoveryCheckpoint.Do()
		s.env.watermarkCheckpoint.Do()
	}
}

// markLost durably records evidence of lost records.
func (s *LogDir) markLost() {
	s.lossOnce.Do(func() {
		last := cmp.Or(s.marked.Load(), s.integrity.Load()).Last
		s.integrity.Store(&logdir.Integrity{Epoch: -1, Lost: true, Last: last})
		_ = s.markBoot(*s.integrity.Load())
	})
}

// markUnverified makes the last stop count as unclean, so that no replica is elected unseen.
func (s *LogDir) markUnverified() {
	found := s.integrity.Load()
	s.integrity.Store(&logdir.Integrity{Epoch: -1, Lost: found.Lost, Last: found.Last})
}

// markBoot writes the boot marker, and logs an error.
func (s *LogDir) markBoot(i logdir.Integrity) error {
	if !s.brokerConfig().Clustered() {
		return nil
	}
	s.marked.Store(&i)
	err := logdir.WriteIntegrity(s.env.fsys, s.dir, i)
	if err != nil {
		s.env.logger.Warn("cannot write the boot marker", "dir", s.dir, "err", err)
	}
	return err
}

// purgeCheckpoints removes a deleted partition from the checkpoint files before its name is reused.
// Otherwise the new partition would inherit its offsets after a crash.
func (s *LogDir) purgeCheckpoints(k logdir.Key) error {
	return errors.Join(s.recoveryWriter.Purge(k, s.writeRecoveryPoints),
		s.watermarkWriter.Purge(k, s.writeHighWatermarks), s.cleanerWriter.Purge(k, s.writeCleaned))
}

// markCheckpointsStale records that the checkpoint files may list a removed partition.
func (s *LogDir) markCheckpointsStale(k logdir.Key) {
	for _, c := range []*checkpoint.Writer{
		&s.recoveryWriter, &s.watermarkWriter, &s.cleanerWriter,
	} {
		c.MarkStale(k)
	}
}

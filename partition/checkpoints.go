package partition

import (
	"bytes"
	"errors"
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// cleanerCheckpointDelay defers the cleaner checkpoint so that many compactions share one write.
const cleanerCheckpointDelay = time.Second

// checkpointOffsets is the content of a log directory's offset checkpoints.
type checkpointOffsets struct {
	recovery, start, highWatermark, cleaner map[logdir.Key]int64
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
	return checkpointOffsets{
		read(logdir.RecoveryPointFile), read(logdir.LogStartFile), read(logdir.HighWatermarkFile),
		read(logdir.CleanerFile),
	}
}

// checkpointTask wraps a checkpoint write for use in the background. It logs the first of
// consecutive errors, and reports storage errors because the whole directory may have failed. A
// retry is safe, since each write uses a new file.
func (s *LogDir) checkpointTask(checkpoint func() error) func() {
	var failing atomic.Bool
	return func() {
		err := checkpoint()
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
	return s.recoveryWriter.write(s.writeRecoveryPoints)
}

func (s *LogDir) writeRecoveryPoints() error {
	recovery, start := map[logdir.Key]int64{}, map[logdir.Key]int64{}
	for p := range s.All() {
		k := p.key()
		if p.log == nil {
			copyEntry(recovery, s.checkpoints.initial.recovery, k)
			copyEntry(start, s.checkpoints.initial.start, k)
			continue
		}
		recovery[k] = p.log.RecoveryPoint()
		if segments := p.log.Segments(); len(segments) > 0 && p.log.Start() > segments[0].Base {
			start[k] = p.log.Start()
		}
	}
	if err := s.writeCheckpoint(logdir.RecoveryPointFile, recovery); err != nil {
		return err
	}
	return s.writeCheckpoint(logdir.LogStartFile, start)
}

func (s *LogDir) checkpointHighWatermarks() error {
	return s.watermarkWriter.write(s.writeHighWatermarks)
}

func (s *LogDir) writeHighWatermarks() error {
	offsets := map[logdir.Key]int64{}
	for p := range s.All() {
		if p.log == nil {
			copyEntry(offsets, s.checkpoints.initial.highWatermark, p.key())
			continue
		}
		offsets[p.key()] = p.view.highWatermark()
	}
	return s.writeCheckpoint(logdir.HighWatermarkFile, offsets)
}

// checkpointCleaned writes the first dirty offset of each compacted log.
func (s *LogDir) checkpointCleaned() error { return s.cleanerWriter.write(s.writeCleaned) }

func (s *LogDir) writeCleaned() error {
	offsets := map[logdir.Key]int64{}
	for p := range s.All() {
		if firstDirty, compacted := p.cleaning.checkpoint(); compacted {
			offsets[p.key()] = firstDirty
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

// writeCheckpoint durably writes a checkpoint file, unless its content is unchanged.
func (s *LogDir) writeCheckpoint(name string, offsets map[logdir.Key]int64) error {
	s.checkpoints.Lock()
	defer s.checkpoints.Unlock()
	data := logdir.FormatOffsets(offsets)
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

// checkLosses compares the loaded replicas with their checkpoints. A node that lacks records must
// not stay in sync on the strength of its clean shutdown, or of a machine that kept running.
// deleted lists the -delete directories, whose partitions a checkpoint may still list.
func (s *LogDir) checkLosses(initial checkpointOffsets, deleted []string) {
	removed, outdated := map[logdir.Key]bool{}, false
	for _, name := range deleted {
		topic, index, _, _ := logdir.ParseDirName(name)
		removed[logdir.Key{Topic: topic, Index: index}] = true
	}
	for _, offsets := range []map[logdir.Key]int64{initial.recovery, initial.highWatermark} {
		for k, reached := range offsets {
			switch p := s.Get(k.Topic, k.Index); {
			case reached == 0, p != nil && p.retryLoad:
			case p == nil && removed[k]:
				outdated = true
			case p == nil || p.log == nil || p.log.End() < reached:
				s.markLost()
				outdated = true
			}
		}
	}
	s.markBoot(*s.integrity.Load())
	// The old offsets would vouch for the next appends. They go only once the marker has the loss.
	if outdated {
		s.env.recoveryCheckpoint.Do()
		s.env.watermarkCheckpoint.Do()
	}
}

// markLost durably records evidence of lost records.
func (s *LogDir) markLost() {
	s.lossOnce.Do(func() {
		s.integrity.Store(&logdir.Integrity{Epoch: -1, Lost: true})
		s.markBoot(*s.integrity.Load())
	})
}

// markBoot writes the boot marker. Without it, a kill counts as a restart of the machine.
func (s *LogDir) markBoot(i logdir.Integrity) {
	if !s.brokerConfig().Clustered() {
		return
	}
	if err := logdir.WriteIntegrity(s.env.fsys, s.dir, i); err != nil {
		s.env.logger.Warn("cannot write the boot marker", "dir", s.dir, "err", err)
	}
}

// purgeCheckpoints removes a deleted partition from the checkpoint files before its name is reused.
// Otherwise the new partition would inherit its offsets after a crash.
func (s *LogDir) purgeCheckpoints(k logdir.Key) error {
	return errors.Join(s.recoveryWriter.purge(k, s.writeRecoveryPoints),
		s.watermarkWriter.purge(k, s.writeHighWatermarks), s.cleanerWriter.purge(k, s.writeCleaned))
}

// markCheckpointsStale records that the checkpoint files may list a removed partition.
func (s *LogDir) markCheckpointsStale(k logdir.Key) {
	for _, c := range []*checkpointWriter{&s.recoveryWriter, &s.watermarkWriter, &s.cleanerWriter} {
		c.stale.add(k)
	}
}

// A checkpointWriter serializes the writes of a checkpoint, so that older offsets never overwrite
// newer ones.
type checkpointWriter struct {
	sync.Mutex
	stale keySet // removed partitions that the file may still list
}

func (c *checkpointWriter) write(write func() error) error {
	c.Lock()
	defer c.Unlock()
	return c.writeLocked(write)
}

func (c *checkpointWriter) writeLocked(write func() error) error {
	stale := c.stale.take()
	err := write()
	if err != nil {
		c.stale.put(stale)
	}
	return err
}

// purge rewrites the checkpoint if it may still list the removed partition k.
func (c *checkpointWriter) purge(k logdir.Key, write func() error) error {
	c.Lock()
	defer c.Unlock()
	if !c.stale.has(k) {
		return nil
	}
	return c.writeLocked(write)
}

// keySet is a set of partitions that is safe for concurrent use.
type keySet struct {
	mu   sync.Mutex
	keys map[logdir.Key]struct{}
}

func (x *keySet) add(k logdir.Key) { x.put(map[logdir.Key]struct{}{k: {}}) }

// put adds keys to the set and takes ownership of the map.
func (x *keySet) put(keys map[logdir.Key]struct{}) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.keys == nil {
		x.keys = keys
		return
	}
	maps.Copy(x.keys, keys)
}

func (x *keySet) has(k logdir.Key) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, ok := x.keys[k]
	return ok
}

// take empties the set and returns its content.
func (x *keySet) take() map[logdir.Key]struct{} {
	x.mu.Lock()
	defer x.mu.Unlock()
	keys := x.keys
	x.keys = nil
	return keys
}

package partition

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"oncelog/config"
	"oncelog/idempotence"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

// partitionFiles provides access to a partition's log and directory. It is immutable. The types
// that manage derived state use it instead of the Partition.
type partitionFiles struct {
	env *env
	key logdir.Key
	log *log.Log
}

func (f partitionFiles) logger() *slog.Logger { return f.env.loggerFor(f.key) }

func (f partitionFiles) path(offset int64, ext string) string {
	return filepath.Join(f.log.Dir(), log.FileName(offset, ext))
}

// unlinkLater deletes the files of a removed segment after file.delete.delay.ms. If the broker
// stops first, the next start deletes them.
func (f partitionFiles) unlinkLater(r log.Removed, cfg *config.Topic) {
	f.env.scheduler.After(millis(cfg.FileDeleteDelayMs), func(time.Time) {
		if err := r.Unlink(f.env.fsys); err != nil {
			f.logger().Warn("cannot remove segment", "segment", r.Base, "err", err)
		}
	})
}

// offsetsOf returns the sorted offsets of the file names with the given extension.
func offsetsOf(names []string, ext string) (offsets []int64) {
	for _, name := range names {
		if offset, e, ok := log.ParseFileName(name); ok && e == ext {
			offsets = append(offsets, offset)
		}
	}
	slices.Sort(offsets)
	return offsets
}

// floorBase returns the base offset of the segment that contains offset.
func floorBase(l *log.Log, offset int64) int64 {
	base := l.First()
	for _, s := range l.Segments() {
		if s.Base <= offset {
			base = s.Base
		}
	}
	return base
}

func removeIfExists(fsys vfs.FS, name string) error {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// isBase reports whether one of the segments starts at offset.
func isBase(segments []log.Segment, offset int64) bool {
	_, found := slices.BinarySearchFunc(segments, offset, func(s log.Segment, offset int64) int {
		return cmp.Compare(s.Base, offset)
	})
	return found
}

// replay applies the batches in [from, end) to a table. If onEnd is not nil, it is called for each
// transaction that a marker ends.
func (f partitionFiles) replay(
	table *idempotence.Table, from, end int64, onEnd func(idempotence.Ended) error,
) error {
	return f.replayAt(f.env.openedAt.UnixMilli(), table, from, end, onEnd)
}

// replayAt is like replay, with now as the append time of the batches.
func (f partitionFiles) replayAt(
	now int64, table *idempotence.Table, from, end int64, onEnd func(idempotence.Ended) error,
) error {
	if from >= end {
		return nil
	}
	for b, err := range f.log.Batches(from) {
		if err != nil {
			return err
		}
		h := b.Header()
		if h.BaseOffset >= end {
			return nil
		}
		if err := replayBatch(table, b, &h, now, onEnd); err != nil {
			return err
		}
	}
	return nil
}

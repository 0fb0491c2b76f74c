package partition

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"oncelog/config"
	"oncelog/idempotence"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// storage is what all parts of a partition share: its name, its settings, and its log. Once the
// partition is registered, only cfg changes.
type storage struct {
	env *env
	key logdir.Key
	id  protocol.UUID
	dir string
	cfg atomic.Pointer[config.Topic]
	log *log.Log // nil if opening failed; the partition is then offline
}

// Topic returns the topic's name.
func (f *storage) Topic() string { return f.key.Topic }

// TopicID returns the topic's ID.
func (f *storage) TopicID() [16]byte { return f.id }

// Index returns the partition's index within its topic.
func (f *storage) Index() int32 { return f.key.Index }

// Size returns the total size of the segments in bytes.
func (f *storage) Size() int64 {
	if f.log == nil {
		return 0
	}
	return f.log.Size()
}

func (f *storage) logger() *slog.Logger { return f.env.loggerFor(f.key) }

// suffixedName returns a unique name for the partition's directory that ends in suffix.
func (f *storage) suffixedName(suffix string) string {
	return logdir.SuffixedName(f.key.Topic, f.key.Index, suffix)
}

func (f *storage) path(offset int64, ext string) string {
	return filepath.Join(f.dir, log.FileName(offset, ext))
}

// unlinkLater deletes the files of a removed segment after file.delete.delay.ms. If the broker
// stops first, the next start deletes them.
func (f *storage) unlinkLater(r log.Removed) {
	f.env.scheduler.After(millis(f.cfg.Load().FileDeleteDelayMs), func(time.Time) {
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
func (f *storage) replay(
	table *idempotence.Table, from, end int64, onEnd func(idempotence.Ended) error,
) error {
	return f.replayAt(f.env.openedAt.UnixMilli(), table, from, end, onEnd)
}

// replayAt is like replay, with now as the append time of the batches.
func (f *storage) replayAt(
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

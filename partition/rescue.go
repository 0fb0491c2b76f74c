package partition

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A follower copies the records that its leader lacks before it removes them:
//
//   - If one is below the high watermark, it was committed. The copy is a stray directory, which
//     raises an alert until an operator removes it. A full disk delays the truncation.
//   - If the replica cannot know whether that is so, the copy goes to logdir.TruncatedDir, where it
//     expires. A full disk skips it.
//
// The steps are:
//
//  1. The batches are written to a -delete directory and synced. No lock is held, because that may
//     take minutes. A start removes such a directory.
//  2. If the log and its leader epoch are still the same, the directory is renamed durably. This is
//     the commit point, and the truncation follows under the same lock.
//
// The name derives from the batches, so a truncation that is repeated after a crash finds its copy.
// Only a crash that has shortened the log leads to another.

const (
	// rescueReserve is the space that a copy leaves for the checkpoints of the truncation.
	rescueReserve = 1 << 20
	rescueBuffer  = 64 << 10
)

// A rescue is the copy of the end of a log. It is owned by the follower's goroutine.
type rescue struct {
	f         *Follower
	from      int64  // the first batch begins here
	committed int64  // the records below it were committed; 0 if none is known to be
	records   int64  // the number of those that stage has copied
	name      string // of the copy
	staged    string // the path of the unfinished copy, or ""
}

// truncateKeeping is like whileTruncating, but first copies the batches from offset on, if the
// leader may lack a committed one. The leader has compacted the offsets from gap on.
func (f *Follower) truncateKeeping(
	offset, gap int64, committed bool, remove func() error,
) (err error) {
	defer f.p.failOnPanic(&err)
	r, failed := f.planRescue(offset, gap)
	if r != nil {
		defer r.discard()
		failed = r.stage()
	}
	if errors.Is(failed, log.ErrOutOfRange) { // Retention has removed the first batch meanwhile.
		return fmt.Errorf("%w: %w", kerr.OffsetNotAvailable, failed)
	}
	// An error counts only once whileTruncating has found that the log was not changed or closed
	// meanwhile.
	return f.whileTruncating(committed, func() error {
		if r != nil {
			failed = r.finishLocked(failed)
		}
		if failed != nil {
			return failed
		}
		return remove()
	})
}

// planRescue returns nil if no copy is needed.
func (f *Follower) planRescue(offset, gap int64) (*rescue, error) {
	p := f.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.checkLocked() != nil || p.mirror.copies.Load() || p.restoring.Load() {
		return nil, nil
	}
	offset = max(offset, p.log.Start())
	highWatermark := p.view.highWatermark()
	doubted := max(highWatermark, p.mu.following.loadedEnd)
	if offset >= min(doubted, f.end) {
		return nil, nil
	}
	for b, err := range p.log.Batches(offset) {
		if err != nil {
			return nil, err
		}
		h := b.Header()
		if h.BaseOffset >= doubted {
			break
		}
		id := sha256.Sum256(fmt.Append(nil, p.id, h, f.end, p.epochs.get().at(f.end-1)))
		r := &rescue{
			f: f, from: h.BaseOffset,
			name: logdir.TruncatedName(p.key.Topic, p.key.Index, [16]byte(id[:])),
		}
		if max(offset, h.BaseOffset) < min(highWatermark, gap, p.promotedEnd()) {
			r.committed = highWatermark
		}
		return r, nil
	}
	return nil, nil
}

// path returns where the finished copy belongs.
func (r *rescue) path() string {
	dir := r.f.p.env.dir.dir
	if r.committed == 0 {
		return filepath.Join(dir, logdir.TruncatedDir, r.name)
	}
	return filepath.Join(dir, r.name)
}

// stage performs step 1, unless an earlier attempt has finished the copy.
func (r *rescue) stage() error {
	p := r.f.p
	fsys := p.env.fsys
	dir := p.env.dir.dir
	// An interrupted truncation may have lowered the high watermark, so a stray always counts.
	for _, done := range []string{filepath.Join(dir, r.name), r.path()} {
		if _, err := fsys.Stat(done); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	size, err := p.log.Distance(max(r.from, p.log.Start()), r.f.end)
	if err != nil {
		return err
	}
	// Otherwise each retry would fill the disk, and fail the appends of other partitions.
	if err := p.env.dir.checkFree(size); err != nil {
		return err
	}
	r.staged = filepath.Join(dir, p.suffixedName(supersededSuffix))
	if err := fsys.MkdirAll(r.staged, 0o755); err != nil {
		return err
	}
	if err := r.writeSegments(); err != nil {
		return err
	}
	if err := logdir.WriteTopicID(fsys, r.staged, p.id); err != nil {
		return err
	}
	if err := logdir.SyncTopicID(fsys, r.staged, p.id); err != nil {
		return err
	}
	return fsys.SyncDir(r.staged)
}

// checkFree returns ENOSPC unless the disk has room for size bytes and rescueReserve.
func (s *LogDir) checkFree(size int64) error {
	if _, usable, err := s.env.fsys.Usage(s.dir); err == nil && usable < size+rescueReserve {
		return fmt.Errorf("%d bytes must be free: %w", size+rescueReserve, syscall.ENOSPC)
	}
	return nil
}

// writeSegments splits the batches as the log does, so each file is within a segment's limits.
func (r *rescue) writeSegments() error {
	p := r.f.p
	w := segmentWriter{fsys: p.env.fsys, dir: r.staged}
	segments := p.log.Segments()
	for b, err := range p.log.Batches(r.from) {
		if err == nil {
			err = r.f.checkEpochLocked() // It needs only the view's lock.
		}
		if err != nil {
			return errors.Join(err, w.close())
		}
		h := b.Header()
		rolled := false
		for len(segments) > 0 && segments[0].Base <= h.BaseOffset {
			segments = segments[1:]
			rolled = true
		}
		if rolled {
			if err := w.close(); err != nil {
				return err
			}
		}
		if err := w.write(b); err != nil {
			return errors.Join(err, w.close())
		}
		if h.BaseOffset < r.committed {
			r.records += int64(h.NumRecords)
		}
	}
	return w.close()
}

// finishLocked performs step 2, unless step 1 has failed with cause.
func (r *rescue) finishLocked(cause error) error {
	p := r.f.p
	err := cause
	if err == nil {
		err = p.env.dir.installCopy(r.staged, r.path())
	}
	switch {
	case r.committed == 0 && isNoSpace(err):
		r.discard()
		return nil
	case err != nil:
		return fmt.Errorf("copying the offsets %d to %d, which the leader lacks: %w",
			r.from, r.f.end-1, err)
	case r.committed > 0:
		p.env.dir.copies.records.Add(r.records)
		p.logger().Warn("the leader lacks committed records, which are kept in a directory: "+
			"see docs/alerts.md#oncelogcommittedrecordstruncated",
			"dir", r.path(), "offset", r.from, "end", r.f.end, "high watermark", r.committed)
	case r.staged != "":
		p.logger().Info("kept a copy of truncated records that may have been committed",
			"dir", r.path(), "offset", r.from, "end", r.f.end, "expires", doubtfulLifetime)
	}
	r.staged = ""
	return nil
}

// discard removes an unfinished copy. After an error, the next start does.
func (r *rescue) discard() {
	if r.staged != "" {
		_ = r.f.p.env.fsys.RemoveAll(r.staged)
		r.staged = ""
	}
}

// A segmentWriter writes .log files, each named after its first batch.
type segmentWriter struct {
	fsys vfs.FS
	dir  string
	file vfs.File // nil between files
	buf  *bufio.Writer
}

func (w *segmentWriter) write(b protocol.Batch) error {
	if w.file == nil {
		name := filepath.Join(w.dir, log.FileName(b.Header().BaseOffset, log.ExtLog))
		file, err := w.fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err != nil {
			return err
		}
		w.file = file
		w.buf = bufio.NewWriterSize(file, rescueBuffer)
	}
	_, err := w.buf.Write(b)
	return err
}

// close makes the current file durable. The next write begins another.
func (w *segmentWriter) close() error {
	if w.file == nil {
		return nil
	}
	err := w.buf.Flush()
	if err == nil {
		err = w.file.Sync()
	}
	err = cmp.Or(err, w.file.Close())
	w.file = nil
	return err
}

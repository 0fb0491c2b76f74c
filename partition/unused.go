package partition

import (
	"bufio"
	"cmp"
	"io"
	"math"
	"os"
	"path/filepath"
	"time"

	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A ready copy (replacement.go) that will not become the log is set aside in these steps:
//
//  1. Its file is durably renamed into a new directory in logdir.TruncatedDir.
//  2. In the background, the file is split into segments, which the tools can read. The last
//     segment comes first, and the file is truncated after each, so that little room is needed. The
//     next start continues this step.

// unpackedBytes is about the size of those segments.
const unpackedBytes = 16 << 20

// SetAside gives up a ready copy, and keeps its records. After an error, the Replacement is
// unusable.
func (r *Replacement) SetAside() error { return r.whileLeading(r.f.p.setAsideReady) }

// setAsideRest truncates the file after the batches that scan has found. The rest may be a torn
// append, or intact batches behind a damaged one. The caller holds syncMu.
func (r *Replacement) setAsideRest() error {
	p := r.f.p
	file, err := p.env.fsys.OpenFile(filepath.Join(p.dir, r.name), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err == nil && info.Size() > r.size {
		p.logger().Warn("the new copy of the log is torn or damaged", "offset", r.header.End)
		// The bytes before the rest take the place of a header.
		rest := restOf(file, r.size-replacementHeaderSize)
		err = writeSynced(p.env.fsys, filepath.Join(p.dir, partialReplacement), os.O_TRUNC, rest)
		if err == nil {
			err = p.setAsideUnused(partialReplacement)
		}
	}
	if err == nil {
		err = cmp.Or(r.header.writeTo(file), file.Truncate(r.size))
	}
	return cmp.Or(err, file.Close())
}

// setAsideReplacements sets aside the ready and the committed copy. The caller holds syncMu.
func (p *Partition) setAsideReplacements() error {
	return cmp.Or(p.setAsideReady(), p.setAsideUnused(logdir.ReplacementFile))
}

func (p *Partition) setAsideReady() error {
	readyFor := p.mirror.readyFor.Load()
	if readyFor == nil {
		return nil
	}
	if err := p.setAsideUnused(readyName(*readyFor)); err != nil {
		return err
	}
	p.mirror.readyFor.Store(nil)
	return nil
}

// supersedeReady is like setAsideReady, but needs room, because it may happen again and again.
func (p *Partition) supersedeReady() error {
	readyFor := p.mirror.readyFor.Load()
	if readyFor == nil {
		return nil
	}
	file := filepath.Join(p.dir, readyName(*readyFor))
	if info, err := p.env.fsys.Stat(file); err == nil && !p.mayKeep(unusedCopy, info.Size()) {
		if err := p.env.fsys.Remove(file); err != nil {
			return err
		}
	}
	return p.setAsideReady()
}

// setAsideUnused performs step 1 if the file exists. The caller holds syncMu.
func (p *Partition) setAsideUnused(name string) error {
	fsys := p.env.fsys
	dir := p.env.dir
	file := filepath.Join(p.dir, name)
	_, err := fsys.Stat(file)
	if isNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if !p.keepsAside() {
		return fsys.Remove(file)
	}
	path := dir.asidePath(p.key, unusedCopy)
	err = p.createAside(path)
	if err == nil {
		err = fsys.Rename(file, filepath.Join(path, logdir.ReplacementFile))
	}
	if err != nil {
		return cmp.Or(err, fsys.RemoveAll(path))
	}
	dir.expireCopy(path, time.Now(), 0)
	p.logger().Warn("kept a new copy of the log that has not replaced it, and may have records "+
		"that the log lacks", "dir", path, "expires", dir.asideLifetime())
	defer dir.unpackLater(path)
	return cmp.Or(fsys.SyncDir(path), fsys.SyncDir(p.dir))
}

// createAside durably creates a directory in logdir.TruncatedDir, with the topic's id.
func (p *Partition) createAside(path string) error {
	fsys := p.env.fsys
	dir := p.env.dir
	dir.copies.dirMu.Lock()
	err := fsys.MkdirAll(path, 0o755)
	dir.copies.dirMu.Unlock()
	if err != nil {
		return err
	}
	err = logdir.WriteTopicID(fsys, path, p.id)
	if err == nil {
		err = logdir.SyncTopicID(fsys, path, p.id)
	}
	if isNoSpace(err) { // The records can be read without the id.
		err = removeIfExists(fsys, filepath.Join(path, logdir.MetadataFile))
	}
	if err != nil {
		return err
	}
	return dir.installCopy("", path)
}

// An unpacking performs step 2 on the scheduler's goroutine. It handles one segment at a time, so
// that other tasks run in between.
type unpacking struct {
	logDir   *LogDir
	path     string
	segments []batchPosition // the ones that are found and not written yet
	next     int64           // the position of the next segment, or 0 once all are found
}

// unpackLater performs step 2, unless that is complete.
func (s *LogDir) unpackLater(path string) {
	u := &unpacking{logDir: s, path: path, next: replacementHeaderSize}
	s.env.scheduler.After(0, u.run)
}

func (u *unpacking) run(time.Time) {
	s := u.logDir
	switch err := u.step(); {
	case isNotExist(err):
	case err != nil:
		s.env.logger.Warn("cannot split a kept copy into segments", "dir", u.path, "err", err)
		s.env.scheduler.After(time.Minute, u.run)
	default:
		s.env.scheduler.After(time.Millisecond, u.run)
	}
}

func (u *unpacking) step() error {
	fsys := u.logDir.env.fsys
	name := filepath.Join(u.path, logdir.ReplacementFile)
	if u.next == 0 && len(u.segments) == 0 {
		if err := fsys.Remove(name); err != nil {
			return err
		}
		return u.logDir.beginLifetime(u.path)
	}
	file, err := fsys.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if u.next > 0 {
		return cmp.Or(u.findSegment(file), file.Close())
	}
	return cmp.Or(u.moveLastSegment(file), file.Close())
}

// findSegment leaves all bytes from a damaged batch on to the last segment.
func (u *unpacking) findSegment(file vfs.File) (err error) {
	from := bufio.NewReaderSize(restOf(file, u.next), rescueBuffer)
	found := batchPosition{position: u.next}
	size := int64(0)
	for b := protocol.Batch(nil); size < unpackedBytes; size += int64(len(b)) {
		b, err = appendNextBatch(b[:0], from)
		if err != nil {
			break
		}
		if size == 0 {
			found.base = b.Header().BaseOffset
		} else if b.Header().LastOffset()-found.base > math.MaxInt32 { // An index has 31 bits.
			break
		}
	}
	if err != nil && !isDamage(err) {
		return err
	}
	if size > 0 || len(u.segments) == 0 && from.Buffered() > 0 {
		u.segments = append(u.segments, found)
	}
	u.next += size
	if err != nil {
		u.next = 0
	}
	return nil
}

func (u *unpacking) moveLastSegment(file vfs.File) error {
	fsys := u.logDir.env.fsys
	last := u.segments[len(u.segments)-1]
	name := filepath.Join(u.path, log.FileName(last.base, log.ExtLog))
	info, err := file.Stat()
	if err == nil { // The logs need the room more.
		err = u.logDir.checkFree(2 * (info.Size() - last.position))
	}
	if err != nil {
		return err
	}
	err = cmp.Or(writeSynced(fsys, name, 0, restOf(file, last.position)), fsys.SyncDir(u.path))
	if err == nil {
		err = file.Truncate(last.position)
	}
	if err != nil {
		return err
	}
	u.segments = u.segments[:len(u.segments)-1]
	return file.Sync()
}

func restOf(file vfs.File, position int64) io.Reader {
	return io.NewSectionReader(file, position, math.MaxInt64-position)
}

// writeSynced creates or overwrites a file. flags are added to those of the open.
func writeSynced(fsys vfs.FS, name string, flags int, from io.Reader) error {
	file, err := fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE|flags, 0o644)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, from)
	return cmp.Or(err, file.Sync(), file.Close())
}

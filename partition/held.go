package partition

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"oncelog/controlmarkers"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A replica that gives up tiered segments without a check leaves them in a stray directory whose id
// begins with heldMark. It goes once the objects have been read back. That of a deleted replica is
// its own directory, which needs no free space: it is renamed twice, because the -delete name must
// explain its checkpoints until those are purged.

const (
	heldMark = "held"
	// restartMark is that of a log that restarts, whose segments a crash may have left behind.
	restartMark = heldMark + "r"
)

// The id in the name has the end of the tier at these positions, in hex.
const (
	tierEndFrom = 13
	tierEndTo   = 29
)

func heldName(p *Partition, mark, suffix string) string {
	name := p.suffixedName(suffix)
	id := strings.LastIndexByte(name, '.') + 1
	return fmt.Sprintf("%s%s%s%016x%s", name[:id], mark, name[id+len(mark):id+tierEndFrom],
		p.env.tier.Range(p).End, name[id+tierEndTo:])
}

// TierEnd returns the end of the tier at the time when the replica gave up the segments.
func (h Held) TierEnd() int64 {
	id := h.Path[strings.LastIndexByte(h.Path, '.')+1:]
	end, err := strconv.ParseInt(id[min(len(id), tierEndFrom):min(len(id), tierEndTo)], 16, 64)
	if err != nil {
		return math.MaxInt64
	}
	return end
}

func isHeld(name string) bool { return hasMark(name, heldMark) }

func hasMark(name, mark string) bool {
	return strings.HasPrefix(name[strings.LastIndexByte(name, '.')+1:], mark)
}

// hasTiered reports whether the log has records of a guarded tier. It does not ask the settings,
// which a replica lacks at the start of the node. A log that could not be loaded may have any.
func (p *Partition) hasTiered() bool {
	if _, guarded := p.env.tier.(TierGuard); !guarded {
		return false
	}
	t := p.env.tier.Range(p)
	return !t.empty() && (p.log == nil || max(t.Start, p.log.Start()) < min(t.End, p.log.End()))
}

// prepareHoldLocked makes the directory for the segments of a log that restarts, and returns its
// path. That is "" if the log has no tiered records.
func (p *Partition) prepareHoldLocked() (string, error) {
	if !p.hasTiered() {
		return "", nil
	}
	fsys := p.env.fsys
	dir := filepath.Join(p.env.dir.dir, heldName(p, restartMark, supersededSuffix))
	// Only mending needs them.
	aborted, _ := p.producers.txns.collect(nil, p.log.First(), p.log.End())
	var index []byte
	for _, a := range aborted {
		index = a.Append(index)
	}
	err := vfs.MakeDir(fsys, dir)
	if err == nil {
		err = cmp.Or(logdir.WriteTopicID(fsys, dir, p.id), logdir.SyncTopicID(fsys, dir, p.id),
			vfs.WriteFileAtomic(fsys, filepath.Join(dir, log.FileName(0, log.ExtTxnIndex)), index))
	}
	if err != nil {
		_ = fsys.RemoveAll(dir)
	}
	return dir, err
}

// hold moves the removed segments of a log to the result of prepareHoldLocked.
func (p *Partition) hold(dir string) error {
	if dir == "" {
		return nil
	}
	if err := p.env.dir.gather(dir, p.dir); err != nil {
		return err
	}
	return p.env.dir.finishHold(dir)
}

// gather moves the removed segments from the directory of a partition.
func (s *LogDir) gather(dir, from string) error {
	const removed = log.ExtLog + ".deleted"
	entries, err := s.env.fsys.ReadDir(from)
	for _, e := range entries {
		if stem, ok := strings.CutSuffix(e.Name(), removed); ok && err == nil {
			err = s.env.fsys.Rename(filepath.Join(from, e.Name()),
				filepath.Join(dir, stem+log.ExtLog))
		}
	}
	if err != nil && !isNotExist(err) {
		return err
	}
	return s.env.fsys.SyncDir(dir)
}

// noteHeld takes over a subdirectory of an earlier process, if it is a held one. It runs before the
// logs are opened, which deletes their removed segments.
func (s *LogDir) noteHeld(name string) error {
	topic, index, suffix, ok := logdir.ParseDirName(name)
	if !ok || suffix == "" || !isHeld(name) {
		return nil
	}
	path := filepath.Join(s.dir, name)
	s.copies.inherited = append(s.copies.inherited, heldID(path))
	if suffix == logdir.StraySuffix {
		s.copies.addHeld(path)
	} else if hasMark(name, restartMark) {
		return s.gatherAfterCrash(path, topic, index)
	}
	return nil
}

// gatherAfterCrash is gather for a partition whose topic is known by its id and its first letters.
func (s *LogDir) gatherAfterCrash(dir, prefix string, index int32) error {
	fsys := s.env.fsys
	id, err := logdir.ReadTopicID(fsys, dir)
	if err != nil {
		return nil // The file is written before any segment is removed.
	}
	entries, err := fsys.ReadDir(s.dir)
	for _, e := range entries {
		topic, i, suffix, _ := logdir.ParseDirName(e.Name())
		if suffix != "" || i != index || !strings.HasPrefix(topic, prefix) {
			continue
		}
		from := filepath.Join(s.dir, e.Name())
		if other, _ := logdir.ReadTopicID(fsys, from); other == id {
			return s.gather(dir, from)
		}
	}
	return err
}

// heldID returns the part of a path that its renames keep.
func heldID(path string) string {
	return path[:min(len(path), strings.LastIndexByte(path, '.')+24)]
}

// finishHold gives a -delete directory its name as a held one.
func (s *LogDir) finishHold(dir string) error {
	path := strings.TrimSuffix(dir, logdir.DeleteSuffix) + logdir.StraySuffix
	if err := s.env.fsys.Rename(dir, path); err != nil {
		return err
	}
	s.copies.addHeld(path)
	if g, ok := s.env.tier.(TierGuard); ok {
		g.NoteHeld()
	}
	return s.env.dirSync.sync(s.env.dirSync.changed())
}

func (c *rescued) addHeld(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = append(c.held, path)
}

// Held is a directory with segments that wait for their check.
type Held struct {
	Path      string
	Topic     string // the name may be shortened
	Index     int32
	Inherited bool // from an earlier process

	dir *LogDir
}

// Held returns those of the log directory.
func (s *LogDir) Held() (all []Held) {
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	for _, path := range s.copies.held {
		topic, index, _, _ := logdir.ParseDirName(filepath.Base(path))
		inherited := slices.Contains(s.copies.inherited, heldID(path))
		all = append(all, Held{path, topic, index, inherited, s})
	}
	return all
}

// Holding reports whether the log directories have a replica, or a held directory.
func (d *LogDirs) Holding() bool {
	for range d.All() {
		return true
	}
	return slices.ContainsFunc(d.Online(),
		func(s *LogDir) bool { return s.copies.holding.Load() > 0 || s.Held() != nil })
}

// Keep makes an ordinary stray directory of it, and returns its path.
func (h Held) Keep() (string, error) {
	path := filepath.Join(h.dir.dir, logdir.SuffixedName(h.Topic, h.Index, logdir.StraySuffix))
	if err := h.dir.env.fsys.Rename(h.Path, path); err != nil {
		return "", err
	}
	return path, h.Discard()
}

// Discard deletes the directory.
func (h Held) Discard() error {
	if err := h.dir.env.fsys.RemoveAll(h.Path); err != nil {
		return err
	}
	c := &h.dir.copies
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = slices.DeleteFunc(c.held, func(path string) bool { return path == h.Path })
	return nil
}

func (h Held) files(ext string) (paths []string, _ error) {
	entries, err := h.dir.env.fsys.ReadDir(h.Path)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ext) {
			paths = append(paths, filepath.Join(h.Path, e.Name()))
		}
	}
	return paths, err
}

// Describe returns the topic and the offsets of the segments. The range is empty if they are gone.
func (h Held) Describe() (id protocol.UUID, start, end int64, err error) {
	fsys := h.dir.env.fsys
	segments, err := h.files(log.ExtLog)
	if err == nil && segments != nil {
		id, err = logdir.ReadTopicID(fsys, h.Path)
	}
	if isNotExist(err) { // an operator has removed the directory, or a crash has ended Discard
		return id, 0, 0, nil
	}
	for i := len(segments) - 1; i >= 0 && err == nil && end == 0; i-- {
		var f vfs.File
		f, err = fsys.OpenFile(segments[i], os.O_RDONLY, 0)
		if err == nil {
			err = eachHeader(f, func(b *protocol.BatchHeader) { end = b.LastOffset() + 1 })
			f.Close()
		}
	}
	if segments != nil {
		base := strings.TrimSuffix(filepath.Base(segments[0]), log.ExtLog)
		start, _ = strconv.ParseInt(base, 10, 64)
	}
	return id, start, end, err
}

// Read returns the batches that have offsets in [from, to), and the aborted transactions that
// overlap them. The caller calls release, also after an error.
func (h Held) Read(from, to int64) (
	parts []*io.SectionReader, aborted []controlmarkers.Aborted, release func(), _ error,
) {
	var open []vfs.File
	release = func() {
		for _, f := range open {
			f.Close()
		}
	}
	segments, err := h.files(log.ExtLog)
	nameOf := func(offset int64) string {
		return filepath.Join(h.Path, log.FileName(offset, log.ExtLog))
	}
	for i := 0; i < len(segments) && err == nil && segments[i] < nameOf(to); i++ {
		if i+1 < len(segments) && segments[i+1] <= nameOf(from) {
			continue
		}
		f, failed := h.dir.env.fsys.OpenFile(segments[i], os.O_RDONLY, 0)
		if failed != nil {
			return nil, nil, release, failed
		}
		open = append(open, f)
		var skipped, size int64
		err = eachHeader(f, func(b *protocol.BatchHeader) {
			if b.LastOffset() < from {
				skipped += int64(b.Size)
			} else if b.BaseOffset < to {
				size += int64(b.Size)
			}
		})
		parts = append(parts, io.NewSectionReader(f, skipped, size))
	}
	return parts, h.aborted(from, to), release, err
}

// aborted leaves out what it cannot read. The checksum of the piece's index then differs.
func (h Held) aborted(from, to int64) (all []controlmarkers.Aborted) {
	files, _ := h.files(log.ExtTxnIndex)
	for _, file := range files {
		data, _ := vfs.ReadFile(h.dir.env.fsys, file, 1<<30)
		index, _ := controlmarkers.ParseIndex(data, 0)
		all, _ = index.Collect(all, from, to)
	}
	return all
}

// eachHeader visits the batches of a segment, up to the first malformed one.
func eachHeader(f io.ReaderAt, visit func(*protocol.BatchHeader)) error {
	head := make([]byte, protocol.BatchHeaderLen)
	for at := int64(0); ; {
		n, err := f.ReadAt(head, at)
		if n < len(head) && !errors.Is(err, io.EOF) {
			return err
		}
		size, malformed := protocol.BatchSize(head[:n])
		if n < len(head) || malformed != nil {
			return nil
		}
		header := protocol.Batch(head).Header()
		visit(&header)
		at += int64(size)
	}
}

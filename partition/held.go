package partition

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/controlmarkers"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A replica that gives up tiered segments without a check moves them to a directory of their own in
// logdir.HeldDir. They go once their objects have been read back. If an object is lost and cannot
// be made from them, the directory becomes a stray one.

const (
	heldFile     = "held.json"
	maxHeldBytes = 1 << 30
)

// Held describes the segments in such a directory.
type Held struct {
	Topic      string
	TopicID    protocol.UUID
	Index      int32
	Start, End int64
	Aborted    []controlmarkers.Aborted // in the order of their markers

	dir  *LogDir
	path string
}

// planHoldLocked returns nil unless the log has tiered records.
func (p *Partition) planHoldLocked() *Held {
	if _, guarded := p.env.tier.(TierGuard); !guarded || p.log == nil {
		return nil
	}
	t := p.tierRange()
	h := &Held{
		Topic: p.key.Topic, TopicID: p.id, Index: p.key.Index, Start: max(t.Start, p.log.Start()),
		End: min(t.End, p.log.End()), dir: p.env.dir,
	}
	if h.Start >= h.End {
		return nil
	}
	name := logdir.TruncatedName(h.Topic, h.Index, protocol.NewUUID())
	h.path = filepath.Join(h.dir.dir, logdir.HeldDir, name)
	if p.producers.loaded.Load() { // without them, a piece may not be made again
		h.Aborted, _ = p.producers.txns.collect(nil, p.log.First(), h.End)
	}
	return h
}

// take moves the segments among files, which no log uses any more. h may be nil. An error, such as
// that of a full disk, leaves them to be deleted, because the replica must go on.
func (h *Held) take(files []string) {
	if h == nil {
		return
	}
	env := h.dir.env
	h.dir.copies.heldMu.Lock()
	defer h.dir.copies.heldMu.Unlock()
	description, err := json.Marshal(h)
	err = cmp.Or(err, vfs.MakeDir(env.fsys, h.path))
	if err == nil {
		err = vfs.WriteFileAtomic(env.fsys, filepath.Join(h.path, heldFile), description)
	}
	for _, file := range files {
		stem, _, isSegment := strings.Cut(filepath.Base(file), log.ExtLog)
		if isSegment && err == nil {
			err = env.fsys.Rename(file, filepath.Join(h.path, stem+log.ExtLog))
		}
	}
	if err == nil {
		err = env.fsys.SyncDir(h.path)
	}
	if err != nil {
		env.logger.Warn("cannot hold tiered segments for their check", "topic", h.Topic,
			"partition", h.Index, "err", err)
	}
	env.tier.(TierGuard).NoteHeld()
}

// takeDir is like take for the files of a partition's directory that has been renamed.
func (h *Held) takeDir(dir string) {
	if h == nil || h.dir.env.dirSync.sync(h.dir.env.dirSync.changed()) != nil {
		return
	}
	entries, _ := h.dir.env.fsys.ReadDir(dir) // take then finds nothing
	var files []string
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), log.ExtLog) {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	h.take(files)
}

// Held returns the directories that wait for their check.
func (s *LogDir) Held() (all []*Held) {
	s.copies.heldMu.Lock()
	defer s.copies.heldMu.Unlock()
	parent := filepath.Join(s.dir, logdir.HeldDir)
	entries, err := s.env.fsys.ReadDir(parent)
	if err == nil && len(entries) == 0 {
		_ = s.env.fsys.Remove(parent) // the next call tries again
	}
	for _, e := range entries {
		h := &Held{dir: s, path: filepath.Join(parent, e.Name())}
		data, err := vfs.ReadFile(s.env.fsys, filepath.Join(h.path, heldFile), maxHeldBytes)
		switch {
		case !logdir.IsTruncatedName(e.Name()):
		case isNotExist(err): // a crash has come before the first segment, or during Discard
			_ = h.Discard()
		case err == nil && json.Unmarshal(data, h) == nil:
			all = append(all, h)
		}
	}
	return all
}

// Discard deletes the segments.
func (h *Held) Discard() error { return h.dir.env.fsys.RemoveAll(h.path) }

// Keep makes a stray directory of the segments, which raises an alert. It returns its path.
func (h *Held) Keep() (string, error) {
	fsys := h.dir.env.fsys
	path := filepath.Join(h.dir.dir, filepath.Base(h.path))
	err := logdir.WriteTopicID(fsys, h.path, h.TopicID)
	if err == nil {
		err = h.dir.installCopy(h.path, path)
	}
	if err == nil {
		err = fsys.Remove(filepath.Join(path, heldFile))
	}
	return path, err
}

// Read returns the batches that have offsets in [from, to), and the aborted transactions that
// overlap them. The caller calls release, also after an error.
func (h *Held) Read(from, to int64) (
	parts []*io.SectionReader, aborted []controlmarkers.Aborted, release func(), _ error,
) {
	var files []vfs.File
	release = func() {
		for _, f := range files {
			f.Close()
		}
	}
	fsys := h.dir.env.fsys
	entries, err := fsys.ReadDir(h.path)
	entries = slices.DeleteFunc(entries,
		func(e os.DirEntry) bool { return !strings.HasSuffix(e.Name(), log.ExtLog) })
	for i, e := range entries {
		if e.Name() >= log.FileName(to, log.ExtLog) ||
			i+1 < len(entries) && entries[i+1].Name() <= log.FileName(from, log.ExtLog) {
			continue
		}
		f, err := fsys.OpenFile(filepath.Join(h.path, e.Name()), os.O_RDONLY, 0)
		if err != nil {
			return nil, nil, release, err
		}
		files = append(files, f)
		part, err := sectionOf(f, from, to)
		if err != nil {
			return nil, nil, release, err
		}
		parts = append(parts, part)
	}
	aborted = slices.DeleteFunc(slices.Clone(h.Aborted),
		func(a controlmarkers.Aborted) bool { return a.Last < from || a.First >= to })
	return parts, aborted, release, err
}

// sectionOf returns the batches of a segment that have offsets in [from, to).
func sectionOf(f io.ReaderAt, from, to int64) (*io.SectionReader, error) {
	head := make([]byte, protocol.BatchHeaderLen)
	var begin, end int64
	for {
		n, err := f.ReadAt(head, end)
		if n < len(head) && !errors.Is(err, io.EOF) {
			return nil, err
		}
		size, malformed := protocol.BatchSize(head[:n])
		if n < len(head) || malformed != nil || protocol.Batch(head).Header().BaseOffset >= to {
			return io.NewSectionReader(f, begin, end-begin), nil
		}
		end += int64(size)
		if protocol.Batch(head).Header().LastOffset() < from {
			begin = end
		}
	}
}

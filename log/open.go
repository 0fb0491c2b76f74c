package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// Open opens or creates the log in dir, which must exist. After a clean shutdown it lists the
// directory and reads the end of the last segment. Otherwise it scans from the recovery point and
// truncates the log at the first invalid batch. Files that do not belong to the log are listed in
// Report.Others.
//
// Open returns ErrUnsupportedMagic if a segment has an old message format, ErrCorrupt if durable
// data is unreadable, and ErrLost if it is missing. In these cases the log is unchanged.
func Open(fsys vfs.FS, dir string, o Options, r Recovery, now time.Time) (*Log, Report, error) {
	l := newLog(fsys, dir, o)
	op := opener{log: l, dir: l.dir, recovery: r, now: now}
	if err := op.open(); err != nil {
		l.Abandon()
		return nil, op.report, fmt.Errorf("open %s: %w", dir, err)
	}
	return l, op.report, nil
}

// An opener holds the state of one call to Open.
type opener struct {
	log      *Log
	dir      *directory
	recovery Recovery
	now      time.Time
	report   Report
	found    map[int64]*segmentFiles
	swaps    []string // names with SuffixSwap
	cleaned  int64    // lowest base of a file with SuffixCleaned, or -1

	replaying  bool      // Replay.Begin has been called
	badIndexes []Rebuilt // index files with an invalid size
}

// segmentFiles holds the directory entries of a segment. A missing file is nil.
type segmentFiles struct{ log, index, times fs.DirEntry }

func (o *opener) open() error {
	l := o.log
	l.setSegments(nil)
	if err := o.list(); err != nil {
		return err
	}
	if err := o.checkManifest(); err != nil {
		return err
	}
	if err := o.load(); err != nil {
		return err
	}
	segs := *l.segments.Load()
	if len(segs) == 0 {
		return o.create(max(0, o.recovery.LogStart))
	}
	if err := o.recover(segs); err != nil {
		return err
	}
	segs = *l.segments.Load()
	end := segs[len(segs)-1].extent().next
	l.end.Store(end)
	l.start.Store(max(segs[0].base, o.recovery.LogStart))
	if end < l.start.Load() {
		return o.reset()
	}
	l.trustedBelow = end
	if o.recovery.Clean {
		last := segs[len(segs)-1]
		if !last.offsets.rebuilding {
			last.indexed = end
		}
		if last.size.Load() == 0 {
			l.dir.markSegmentsDirty() // the directory of an empty log may never have been synced
		}
		l.setSyncPoints(end)
		l.recoveryPoint.Store(last.safeRecoveryPoint(end))
	} else {
		l.setSyncPoints(max(0, min(o.recovery.RecoveryPoint, end)))
		l.dir.markSegmentsDirty() // the previous process may have died before syncing the directory
	}
	return nil
}

// create creates the first segment.
func (o *opener) create(offset int64) error {
	o.log.notCreated = true
	o.log.initEmpty(offset, o.now)
	o.report.Created = true
	return o.log.CreateFirstSegment()
}

// reset empties a log that ends below its start. This happens when the log start checkpoint
// survived a crash and the data did not.
func (o *opener) reset() error {
	o.beforeCut()
	removed, err := o.log.ResetTo(o.recovery.LogStart, o.now)
	o.report.Removed = append(o.report.Removed, removed...)
	o.report.Reset = true
	return err
}

func (o *opener) beforeCut() {
	if o.recovery.BeforeCut != nil {
		o.recovery.BeforeCut()
	}
}

// list reads the directory, and completes or rolls back interrupted deletions and compactions.
func (o *opener) list() error {
	entries, err := o.dir.fs.ReadDir(o.dir.name)
	if err != nil {
		return err
	}
	o.classify(entries)
	if o.cleaned < 0 && len(o.swaps) == 0 {
		return nil
	}
	if err := o.removeCleaned(entries); err != nil {
		return err
	}
	if err := o.finishSwaps(entries); err != nil {
		return err
	}
	entries, err = o.dir.fs.ReadDir(o.dir.name)
	if err != nil {
		return err
	}
	o.classify(entries)
	return nil
}

// classify groups the directory entries by role and removes .deleted files. The next Open retries a
// removal that fails.
func (o *opener) classify(entries []fs.DirEntry) {
	o.found = map[int64]*segmentFiles{}
	o.swaps = nil
	o.cleaned = -1
	o.report.Others = nil
	for _, e := range entries {
		name := e.Name()
		base, ext, ok := ParseFileName(name)
		main, suffix, _ := strings.Cut(strings.TrimPrefix(ext, "."), ".")
		deletedSnapshot := ext == ExtSnapshot+SuffixDeleted
		if !ok || e.IsDir() || !isSegmentExt("."+main) && !deletedSnapshot {
			o.report.Others = append(o.report.Others, name)
			continue
		}
		switch {
		case suffix == "" && "."+main == ExtTxnIndex:
			o.report.Others = append(o.report.Others, name)
		case suffix == "":
			o.addFile(base, "."+main, e)
		case "."+suffix == SuffixDeleted:
			if o.dir.fs.Remove(filepath.Join(o.dir.name, name)) == nil {
				o.dir.dirty.Store(true)
			}
		case "."+suffix == SuffixSwap:
			o.swaps = append(o.swaps, name)
		case "."+suffix == SuffixCleaned:
			if o.cleaned < 0 || base < o.cleaned {
				o.cleaned = base
			}
		default:
			o.report.Others = append(o.report.Others, name)
		}
	}
}

func isSegmentExt(ext string) bool {
	return ext == ExtLog || ext == ExtIndex || ext == ExtTimeIndex || ext == ExtTxnIndex
}

func (o *opener) addFile(base int64, ext string, e fs.DirEntry) {
	f := o.found[base]
	if f == nil {
		f = &segmentFiles{}
		o.found[base] = f
	}
	switch ext {
	case ExtLog:
		f.log = e
	case ExtIndex:
		f.index = e
	case ExtTimeIndex:
		f.times = e
	}
}

// load builds the segment list from the directory entries.
func (o *opener) load() error {
	bases := make([]int64, 0, len(o.found))
	for base, f := range o.found {
		if f.log == nil {
			if err := o.removeOrphans(base, f); err != nil {
				return err
			}
			continue
		}
		bases = append(bases, base)
	}
	slices.Sort(bases)
	segs := make([]*segment, len(bases))
	for i, base := range bases {
		s, err := o.loadSegment(base, o.found[base])
		if err != nil {
			return err
		}
		segs[i] = s
		if i > 0 {
			e := segs[i-1].extent()
			e.next = base
			segs[i-1].publish(e)
		}
	}
	o.log.setSegments(segs)
	return nil
}

// removeOrphans removes the indexes of a segment that has no .log.
func (o *opener) removeOrphans(base int64, f *segmentFiles) error {
	for ext, e := range map[string]fs.DirEntry{ExtIndex: f.index, ExtTimeIndex: f.times} {
		if e == nil {
			continue
		}
		if err := o.dir.fs.Remove(o.dir.path(base, ext)); err != nil {
			return err
		}
		o.dir.dirty.Store(true)
	}
	return nil
}

func (o *opener) loadSegment(base int64, f *segmentFiles) (*segment, error) {
	s := o.log.newSegment(base, o.now.UnixMilli())
	st, err := f.log.Info()
	if err != nil {
		return nil, err
	}
	e := s.extent()
	e.size = st.Size()
	if e.size > 0 {
		e.maxTime = unknownTime
	}
	s.publish(e)
	for _, x := range []struct {
		index *index
		entry fs.DirEntry
	}{{&s.offsets, f.index}, {&s.times, f.times}} {
		if x.entry == nil {
			continue
		}
		st, err := x.entry.Info()
		if err != nil {
			return nil, err
		}
		if why := o.indexSizeProblem(s, x.index, st.Size()); why != "" {
			x.index.needsTrim = true
			o.badIndexes = append(o.badIndexes, Rebuilt{base, why})
			continue
		}
		x.index.exists = true
		x.index.reset(int(st.Size() / int64(x.index.width)))
	}
	return s, nil
}

// checkMagic rejects a segment whose first batch has message format 0 or 1. It verifies the legacy
// CRC, because a header zeroed by a power loss also looks like format 0.
func (s *segment) checkMagic(f io.ReaderAt) error {
	size := s.size.Load()
	var head [protocol.BatchHeaderLen]byte
	if n, _ := f.ReadAt(head[:], 0); n < 17 || size < 17 {
		return nil
	}
	_, err := batchSize(head[:], 0)
	if !errors.Is(err, ErrUnsupportedMagic) {
		return nil
	}
	// Legacy header: offset (8 bytes), size (4), CRC-32 of the rest (4), magic (1).
	end := int64(binary.BigEndian.Uint32(head[8:])) + 12
	if end > size {
		return nil
	}
	sum := crc32.NewIEEE()
	if _, err := io.Copy(sum, io.NewSectionReader(f, 16, end-16)); err != nil {
		return err
	}
	if sum.Sum32() != binary.BigEndian.Uint32(head[12:]) {
		return nil
	}
	return fmt.Errorf("%s: %w", s.data.path(), err)
}

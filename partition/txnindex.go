package partition

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"slices"
	"sort"
	"sync"

	"oncelog/controlmarkers"
	"oncelog/internal/vfs"
	"oncelog/log"
)

// maxTxnIndexBytes limits the size of an index that is loaded. A 2 GiB segment cannot exceed it.
const maxTxnIndexBytes = math.MaxInt32

// txnIndex is a partition's index of aborted transactions. Each segment with an abort marker has a
// .txnindex file. The newest file's entries are cached, and older files are searched on disk.
//
// Writers must hold Partition.mu. Readers may run concurrently.
type txnIndex struct {
	*storage
	snapshots *snapshotStore // the starting points for rebuilding an index

	mu struct {
		sync.Mutex
		segments []txnSegment // sorted by base offset
		// durable is the least number of entries per segment, according to the shutdown manifest
		// or checkpoint.Aborts. repairShort consumes it.
		durable map[int64]int
	}
}

// txnSegment is the index of one segment.
type txnSegment struct {
	base int64
	// entries is valid if loaded is set. It is append-only, so readers may use it without the lock.
	entries controlmarkers.Index
	loaded  bool
	written int  // number of entries in the file; 0 if unknown
	damaged bool // the file must be replaced as a whole; written is 0
}

// adopt registers the index files in names and removes those without a segment. It runs before the
// index is shared.
func (x *txnIndex) adopt(names []string) error {
	var errs []error
	segments := x.log.Segments()
	for _, base := range offsetsOf(names, log.ExtTxnIndex) {
		if isBase(segments, base) {
			x.mu.segments = append(x.mu.segments, txnSegment{base: base})
		} else {
			errs = append(errs, removeIfExists(x.env.fsys, x.file(base)))
		}
	}
	return errors.Join(errs...)
}

func (x *txnIndex) file(base int64) string { return x.path(base, log.ExtTxnIndex) }

// add records a transaction whose abort marker was appended to the segment at base. If the write
// fails, the entry stays in memory until the next add or flush.
func (x *txnIndex) add(base int64, a controlmarkers.Aborted) error {
	x.mu.Lock()
	s, err := x.tailLocked(base)
	if err == nil {
		s.entries, err = s.entries.Add(a)
	}
	x.mu.Unlock()
	if err != nil {
		return err
	}
	return x.flush()
}

// tailLocked loads or creates the index of the segment at base. No newer segment may have an index.
func (x *txnIndex) tailLocked(base int64) (*txnSegment, error) {
	n := len(x.mu.segments)
	if n == 0 || x.mu.segments[n-1].base < base {
		if n > 0 { // evict the previous tail, unless it has unwritten entries
			if old := &x.mu.segments[n-1]; old.written == len(old.entries) {
				old.entries = nil
				old.loaded = false
			}
		}
		x.mu.segments = append(x.mu.segments, txnSegment{base: base, loaded: true})
		return &x.mu.segments[n], nil
	}
	s := &x.mu.segments[n-1]
	if s.base != base {
		return nil, fmt.Errorf("abort marker in segment %d precedes the index of segment %d: %w",
			base, s.base, controlmarkers.ErrIndex)
	}
	if s.loaded {
		return s, nil
	}
	entries, err := x.load(base)
	if err != nil {
		return nil, err
	}
	s.entries = entries
	s.written = len(entries)
	s.loaded = true
	return s, nil
}

// load reads all entries of a segment's file.
func (x *txnIndex) load(base int64) (controlmarkers.Index, error) {
	data, err := vfs.ReadFile(x.env.fsys, x.file(base), maxTxnIndexBytes)
	if err != nil {
		return nil, err
	}
	entries, err := controlmarkers.ParseIndex(data, base)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", x.file(base), err)
	}
	return entries, nil
}

// flush writes the entries that exist only in memory.
func (x *txnIndex) flush() error {
	x.mu.Lock()
	segments := slices.Clone(x.mu.segments)
	x.mu.Unlock()
	for _, s := range segments {
		if s.written >= len(s.entries) {
			continue
		}
		if err := x.write(s); err != nil {
			return err
		}
		x.mu.Lock()
		if i, ok := x.findLocked(s.base); ok {
			x.mu.segments[i].written = len(s.entries)
			x.mu.segments[i].damaged = false
		}
		x.mu.Unlock()
	}
	return nil
}

func (x *txnIndex) write(s txnSegment) error {
	data := encodeTxnIndex(s.entries[s.written:])
	if s.damaged { // atomically, because no recovery checks a file below the recovery point
		x.log.ForgetSidecar(s.base, log.ExtTxnIndex)
		return vfs.WriteFileAtomic(x.env.fsys, x.file(s.base), data)
	}
	return x.log.WriteSidecar(s.base, log.ExtTxnIndex, func(f vfs.File) error {
		_, err := f.WriteAt(data, int64(s.written)*controlmarkers.EntrySize)
		return err
	})
}

func (x *txnIndex) findLocked(base int64) (int, bool) {
	return slices.BinarySearchFunc(x.mu.segments, base, func(s txnSegment, base int64) int {
		return cmp.Compare(s.base, base)
	})
}

// replace sets the entries of a segment, in memory and on disk. It overwrites the file in place, so
// that a crash cannot lose the entries below the recovery point.
func (x *txnIndex) replace(base int64, entries controlmarkers.Index) error {
	x.mu.Lock()
	i, found := x.findLocked(base)
	if found {
		x.mu.segments = slices.Delete(x.mu.segments, i, i+1)
	}
	if len(entries) > 0 {
		x.mu.segments = slices.Insert(x.mu.segments, i, txnSegment{
			base: base, entries: entries, loaded: true,
		})
	}
	x.mu.Unlock()
	if len(entries) == 0 { // needs no space, so retention works on a full disk
		if !found {
			return nil
		}
		x.log.ForgetSidecar(base, log.ExtTxnIndex)
		return removeIfExists(x.env.fsys, x.file(base))
	}
	if err := x.flush(); err != nil || !found {
		return err
	}
	return x.truncate(base, len(entries))
}

func (x *txnIndex) truncate(base int64, entries int) error {
	return x.log.WriteSidecar(base, log.ExtTxnIndex, func(f vfs.File) error {
		return f.Truncate(int64(entries) * controlmarkers.EntrySize)
	})
}

// drop removes the index of a segment that was removed from the log.
func (x *txnIndex) drop(base int64) error {
	return x.replace(base, nil)
}

// collect appends the aborted transactions that overlap [from, to) to dst, sorted by marker offset.
func (x *txnIndex) collect(
	dst []controlmarkers.Aborted, from, to int64,
) ([]controlmarkers.Aborted, error) {
	x.mu.Lock()
	i, found := x.findLocked(from)
	if !found && i > 0 {
		i-- // the segment that begins below from may hold markers above it
	}
	var buf [4]txnSegment
	segments := append(buf[:0], x.mu.segments[i:]...)
	x.mu.Unlock()
	for _, s := range segments {
		var done bool
		if s.loaded {
			dst, done = s.entries.Collect(dst, from, to)
		} else {
			var err error
			dst, done, err = x.collectFile(dst, s.base, from, to)
			if err != nil {
				return dst, err
			}
		}
		if done {
			break
		}
	}
	return dst, nil
}

// collectFile is like Index.Collect for a file. A missing file means that its segment has just been
// removed.
func (x *txnIndex) collectFile(
	dst []controlmarkers.Aborted, base, from, to int64,
) ([]controlmarkers.Aborted, bool, error) {
	f, err := x.env.fsys.OpenFile(x.file(base), os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return dst, false, nil
	}
	if err != nil {
		return dst, false, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return dst, false, err
	}
	n := int(st.Size() / controlmarkers.EntrySize)
	var buf [controlmarkers.EntrySize]byte
	at := func(i int) (controlmarkers.Aborted, error) {
		if _, err := f.ReadAt(buf[:], int64(i)*controlmarkers.EntrySize); err != nil {
			return controlmarkers.Aborted{}, err
		}
		return controlmarkers.ParseAborted(buf[:])
	}
	// A binary search finds the first marker at or above from.
	low := 0
	high := n
	for low < high {
		mid := low + (high-low)/2
		a, err := at(mid)
		if err == nil && a.Last < base {
			err = fmt.Errorf("marker at %d in segment %d: %w",
				a.Last, base, controlmarkers.ErrIndex)
		}
		if err != nil {
			return dst, false, fmt.Errorf("%s: %w", x.file(base), err)
		}
		if a.Last < from {
			low = mid + 1
		} else {
			high = mid
		}
	}
	for ; low < n; low++ {
		a, err := at(low)
		if err != nil {
			return dst, false, fmt.Errorf("%s: %w", x.file(base), err)
		}
		if a.First < to {
			dst = append(dst, a)
		}
		if a.LastStable >= to {
			return dst, true, nil
		}
	}
	return dst, false, nil
}

// mayHaveAbortFrom reports whether there may be an abort marker at or above offset.
func (x *txnIndex) mayHaveAbortFrom(offset int64) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	n := len(x.mu.segments)
	if n == 0 {
		return false
	}
	s := &x.mu.segments[n-1]
	return !s.loaded || len(s.entries) == 0 || s.entries[len(s.entries)-1].Last >= offset
}

// entriesIn returns the entries of the segments with base offsets in [from, to).
func (x *txnIndex) entriesIn(from, to int64) (all controlmarkers.Index, err error) {
	x.mu.Lock()
	i, _ := x.findLocked(from)
	segments := slices.Clone(x.mu.segments[i:])
	x.mu.Unlock()
	for _, s := range segments {
		if s.base >= to {
			break
		}
		entries := s.entries
		if !s.loaded {
			entries, err = x.load(s.base)
			if err != nil {
				return nil, err
			}
		}
		all = append(all, entries...)
	}
	return all, nil
}

// rewritten records that compaction merged the segments with base offsets in [from, to) and
// replaced their files. hasIndex is true if the new segment has a transaction index.
func (x *txnIndex) rewritten(from, to int64, hasIndex bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i, _ := x.findLocked(from)
	j, _ := x.findLocked(to)
	x.mu.segments = slices.Delete(x.mu.segments, i, j)
	if hasIndex {
		x.mu.segments = slices.Insert(x.mu.segments, i, txnSegment{base: from})
	}
}

// countsBelow returns the number of entries for markers below offset, by segment base offset.
// Entries that are missing and not yet rebuilt count too, and unreadable ones do not.
func (x *txnIndex) countsBelow(offset int64) map[int64]int {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.mu.segments) == 0 && len(x.mu.durable) == 0 {
		return nil
	}
	last := floorBase(x.log, offset)
	counts := map[int64]int{}
	maps.Copy(counts, x.mu.durable)
	for i := range x.mu.segments {
		s := &x.mu.segments[i]
		n := 0
		if s.base > last {
			break
		}
		if !s.loaded && s.written == 0 {
			s.written, _ = x.countFile(s.base)
		}
		switch {
		case s.loaded:
			n = countBelow(s.entries, offset)
		case s.base < last || offset+1 >= x.log.End():
			n = s.written
		default:
			entries, _ := x.load(s.base)
			n = countBelow(entries, offset)
		}
		if n > counts[s.base] {
			counts[s.base] = n
		}
	}
	return counts
}

func countBelow(entries controlmarkers.Index, offset int64) int {
	return sort.Search(len(entries), func(i int) bool { return entries[i].Last >= offset })
}

// countFile returns the number of complete entries in a segment's file.
func (x *txnIndex) countFile(base int64) (int, error) {
	st, err := x.env.fsys.Stat(x.file(base))
	if err != nil {
		return 0, err
	}
	return int(st.Size() / controlmarkers.EntrySize), nil
}

func encodeTxnIndex(entries controlmarkers.Index) (data []byte) {
	for _, a := range entries {
		data = a.Append(data)
	}
	return data
}

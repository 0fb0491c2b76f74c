package log

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
	"os"
	"sync"
	"sync/atomic"

	"oncelog/internal/vfs"
)

// Entry sizes in bytes.
const (
	offsetEntryLen = 8
	timeEntryLen   = 12
)

const (
	minTailEntries = 16  // initial capacity of the in-memory tail, in entries
	maxTailEntries = 512 // entries at which the tail is written to the file
)

// An index is a segment's sparse offset index or time index. The package comment shows both
// formats. Older entries are in the file, and newer ones are in memory in the same encoding.
// Entries ascend in every field.
//
// Only the log's writer adds entries. Readers load body and take no lock.
type index struct {
	file
	width int
	body  atomic.Pointer[indexBody]

	// Owned by the writer.
	exists     bool // the file exists
	needsTrim  bool // the file may have bytes after its last entry
	rebuilding bool // keep all entries in memory until flush
}

// An indexBody is a snapshot of an index: inFile entries in the file, followed by those in tail.
// Only count changes, and the entries below count are immutable.
type indexBody struct {
	inFile int
	count  atomic.Int32 // entries in tail
	tail   []byte
}

func (b *indexBody) entries() int { return b.inFile + int(b.count.Load()) }

// An entry is one entry of either index.
type entry struct {
	offset   int64 // absolute
	position int64 // of the batch; offset index only
	time     int64 // milliseconds; time index only
}

func (x *index) decode(e []byte) entry {
	if x.width == offsetEntryLen {
		return entry{
			offset:   x.segment.base + int64(binary.BigEndian.Uint32(e)),
			position: int64(binary.BigEndian.Uint32(e[4:])),
		}
	}
	return entry{
		time:   int64(binary.BigEndian.Uint64(e)),
		offset: x.segment.base + int64(binary.BigEndian.Uint32(e[8:])),
	}
}

func (x *index) encode(e entry, b []byte) {
	if x.width == offsetEntryLen {
		binary.BigEndian.PutUint32(b, uint32(e.offset-x.segment.base))
		binary.BigEndian.PutUint32(b[4:], uint32(e.position))
		return
	}
	binary.BigEndian.PutUint64(b, uint64(e.time))
	binary.BigEndian.PutUint32(b[8:], uint32(e.offset-x.segment.base))
}

// A field selects the search key of an entry.
type field uint8

const (
	byOffset field = iota
	byPosition
	byTime
)

func (e entry) key(f field) int64 {
	switch f {
	case byPosition:
		return e.position
	case byTime:
		return e.time
	default:
		return e.offset
	}
}

func (x *index) reset(inFile int) { x.body.Store(&indexBody{inFile: inFile}) }

func (x *index) entries() int { return x.body.Load().entries() }

// reserve makes room for up to maxTailEntries more entries, so that adding them cannot fail.
func (x *index) reserve(more int) error {
	b := x.body.Load()
	n := int(b.count.Load())
	if (n+more)*x.width <= len(b.tail) {
		return nil
	}
	if n+more <= maxTailEntries || x.rebuilding {
		size := max(minTailEntries, 1<<bits.Len(uint(n+more-1)))
		grown := &indexBody{inFile: b.inFile, tail: make([]byte, size*x.width)}
		copy(grown.tail, b.tail[:n*x.width])
		grown.count.Store(int32(n))
		x.body.Store(grown)
		return nil
	}
	if err := x.write(); err != nil {
		return err
	}
	x.body.Store(&indexBody{inFile: b.inFile + n, tail: make([]byte, maxTailEntries*x.width)})
	return nil
}

func (x *index) add(e entry) {
	b := x.body.Load()
	n := int(b.count.Load())
	x.encode(e, b.tail[n*x.width:(n+1)*x.width])
	b.count.Store(int32(n + 1))
}

// write writes the tail after the entries in the file, creating the file if necessary.
func (x *index) write() error {
	b := x.body.Load()
	n := int(b.count.Load())
	if n == 0 && x.exists && !x.needsTrim {
		return nil
	}
	if !x.exists {
		x.segment.dir.dirty.Store(true)
	}
	h, err := x.acquire(os.O_CREATE)
	if err != nil {
		return err
	}
	defer h.release()
	x.exists = true
	start := int64(b.inFile) * int64(x.width)
	if n > 0 {
		x.needsTrim = true
		if _, err := h.WriteAt(b.tail[:n*x.width], start); err != nil {
			return err
		}
	}
	if x.needsTrim {
		if err := h.Truncate(start + int64(n*x.width)); err != nil {
			return err
		}
		x.needsTrim = false
	}
	return nil
}

// flush writes the tail and frees its memory.
func (x *index) flush() error {
	if err := x.write(); err != nil {
		return err
	}
	x.rebuilding = false
	if b := x.body.Load(); b.tail != nil {
		x.reset(b.entries())
	}
	return nil
}

// last returns the last entry. ok is false if the index is empty.
func (x *index) last() (e entry, ok bool, err error) {
	b := x.body.Load()
	if b.entries() == 0 {
		return entry{}, false, nil
	}
	e, err = x.at(b, b.entries()-1)
	return e, err == nil, err
}

func (x *index) at(b *indexBody, i int) (entry, error) {
	if i >= b.inFile {
		i -= b.inFile
		return x.decode(b.tail[i*x.width:]), nil
	}
	h, err := x.acquire(0)
	if err != nil {
		return entry{}, err
	}
	defer h.release()
	block := blockPool.Get().(*[blockLen]byte)
	defer blockPool.Put(block)
	if err := x.read(h, block[:x.width], i); err != nil {
		return entry{}, err
	}
	return x.decode(block[:]), nil
}

const blockLen = 4096

// blockPool holds buffers for reading index entries and batch headers.
var blockPool = sync.Pool{New: func() any { return new([blockLen]byte) }}

// read fills p from the file, starting at entry i.
func (x *index) read(h *handle, p []byte, i int) error {
	n, err := h.ReadAt(p, int64(i)*int64(x.width))
	if n == len(p) {
		return nil
	}
	if err == io.EOF {
		err = fmt.Errorf("%s ends before entry %d: %w", x.path(), i, ErrCorrupt)
	}
	return err
}

// floor returns the last entry whose field is at most target, and its number. The number is -1 if
// there is no such entry.
func (x *index) floor(f field, target int64) (e entry, i int, err error) {
	b := x.body.Load()
	n := int(b.count.Load())
	if n > 0 && x.decode(b.tail).key(f) <= target {
		i, e = x.search(b.tail[:n*x.width], f, target)
		return e, b.inFile + i, nil
	}
	if b.inFile == 0 {
		return entry{}, -1, nil
	}
	return x.floorInFile(b.inFile, f, target)
}

// maxInterpolations is the number of steps after which floorInFile falls back to binary search.
const maxInterpolations = 4

// floorInFile is floor for the n entries in the file. It uses interpolation search and reads one
// block per step. A steady load spreads the entries evenly, so the first step usually succeeds.
func (x *index) floorInFile(n int, f field, target int64) (e entry, i int, err error) {
	block := blockPool.Get().(*[blockLen]byte)
	defer blockPool.Put(block)
	h, err := x.acquire(0)
	if err != nil {
		return entry{}, -1, err
	}
	defer h.release()
	part := block[:min(n, blockLen/x.width)*x.width]
	if err := x.read(h, part, 0); err != nil {
		return entry{}, -1, err
	}
	i, e = x.search(part, f, target)
	if i+1 < len(part)/x.width || i+1 == n {
		return e, i, nil
	}
	var last entry
	if err := x.read(h, block[:x.width], n-1); err != nil {
		return entry{}, -1, err
	}
	last = x.decode(block[:])
	if last.key(f) <= target {
		return last, n - 1, nil
	}
	// Invariant: the result is in [i, hi), and e is entry i.
	hi := n - 1
	hiKey := last.key(f)
	for step := 0; hi-i > 1; step++ {
		at := i + (hi-i)/2
		if step < maxInterpolations {
			at = i + int(float64(hi-i)*(float64(target-e.key(f))/float64(hiKey-e.key(f))))
		}
		count := min(blockLen/x.width, hi+1-i)
		from := min(max(at-count/2, i), hi+1-count)
		part := block[:count*x.width]
		if err := x.read(h, part, from); err != nil {
			return entry{}, -1, err
		}
		switch k, found := x.search(part, f, target); k {
		case -1:
			hi = from
			hiKey = x.decode(part).key(f)
		case count - 1:
			i = from + k
			e = found
		default:
			return found, from + k, nil
		}
	}
	return e, i, nil
}

// search is floor for encoded entries in memory.
func (x *index) search(entries []byte, f field, target int64) (i int, e entry) {
	lo := 0
	hi := len(entries) / x.width
	for lo < hi {
		mid := (lo + hi) / 2
		if x.decode(entries[mid*x.width:]).key(f) <= target {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo == 0 {
		return -1, entry{}
	}
	return lo - 1, x.decode(entries[(lo-1)*x.width:])
}

// entriesBelow returns the number of entries in the file that are below offset, and the last of
// them. Later entries may be garbage, so it reads sequentially and stops when they no longer
// ascend.
func (x *index) entriesBelow(fsys vfs.FS, offset int64) (n int, last entry, err error) {
	data, err := vfs.ReadFile(fsys, x.path(), int64(x.entries())*int64(x.width))
	if err != nil {
		return 0, last, err
	}
	for ; len(data) >= x.width; data = data[x.width:] {
		e := x.decode(data)
		ascends := n == 0 || e.offset > last.offset && e.position > last.position
		if x.width == timeEntryLen {
			ascends = n == 0 && e.time > 0 || n > 0 && e.time > last.time && e.offset >= last.offset
		} else if e.position == 0 {
			ascends = false // the first batch has no entry
		}
		if !ascends || e.offset >= offset {
			return n, last, nil
		}
		n++
		last = e
	}
	return n, last, nil
}

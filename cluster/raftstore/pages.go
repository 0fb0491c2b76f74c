package raftstore

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"io"
)

// bbolt has no checksums outside its meta pages, and it follows offsets in its memory map without
// checking them. Some of that happens in its own goroutines, where a fault crashes the process.
// This file parses bbolt's format (version 2, native byte order) with bounds checks, so that bbolt
// opens only verified files.
//
//	page:           | id u64 | flags u16 | count u16 | overflow u32 | elements | keys and values |
//	branch element: | position u32 | key size u32 | child u64 |
//	leaf element:   | flags u32 | position u32 | key size u32 | value size u32 |
//	bucket:         | root u64 | sequence u64 | a leaf page, if root is 0 |
//	meta:           | magic u32 | version u32 | page size u32 | flags u32 | root bucket |
//	                | freelist u64 | pages u64 | transaction u64 | FNV-1a u64 |
const (
	pageHeaderSize   = 16
	elementSize      = 16
	bucketHeaderSize = 16
	metaSize         = 64

	branchPage    = 1
	leafPage      = 2
	bucketElement = 1

	minPageSize  = 4 << 10
	maxPageSize  = 64 << 10
	maxTreeDepth = 32

	// The page count and transaction id of a newly initialized file.
	initialPages = 4
	initialTx    = 1
)

var native = binary.NativeEndian

// metaPage is the content of page 0 or 1. The one with the higher transaction id is current.
type metaPage [metaSize]byte

func (m *metaPage) pageSize() int64 { return int64(native.Uint32(m[8:])) }
func (m *metaPage) root() uint64    { return native.Uint64(m[16:]) }
func (m *metaPage) pages() uint64   { return native.Uint64(m[40:]) }
func (m *metaPage) tx() uint64      { return native.Uint64(m[48:]) }

func (m *metaPage) valid() bool {
	sum := fnv.New64a()
	sum.Write(m[:56])
	return sum.Sum64() == native.Uint64(m[56:]) && m.pageSize() >= minPageSize &&
		m.pageSize() <= maxPageSize
}

// correct undoes a single flipped bit, which the 64-bit checksum identifies. It reports whether
// there was one.
func (m *metaPage) correct() bool {
	for bit := range 8 * metaSize {
		m[bit/8] ^= 1 << (bit % 8)
		if m.valid() {
			return true
		}
		m[bit/8] ^= 1 << (bit % 8)
	}
	return false
}

// pageFile reads a bbolt file that may be damaged. It is owned by one goroutine.
type pageFile struct {
	r    io.ReaderAt
	size int64

	pageSize  int64
	meta      metaPage           // the newest readable meta page
	corrected map[int64]metaPage // by file offset
	seen      map[uint64]bool    // pages reached from the root
}

// readMeta reads both meta pages. bbolt would treat an invalid one as a torn write and drop the
// last transaction. But the content fits in one sector and cannot be torn, so readMeta treats it as
// damage.
func (f *pageFile) readMeta() error {
	f.corrected = map[int64]metaPage{}
	for id := range int64(2) {
		at := id*f.pageSize + pageHeaderSize
		b, err := f.read(at, metaSize)
		if err != nil {
			return err
		}
		m := metaPage(b)
		if !m.valid() {
			if !m.correct() {
				return corruptf("meta page %d has a wrong checksum", id)
			}
			f.corrected[at] = m
		}
		if m.tx() >= f.meta.tx() {
			f.meta = m
			f.pageSize = m.pageSize()
		}
	}
	return nil
}

func (f *pageFile) read(at, n int64) ([]byte, error) {
	if at+n > f.size {
		return nil, corruptf("it has %d bytes and refers to byte %d", f.size, at+n)
	}
	b := make([]byte, n)
	_, err := f.r.ReadAt(b, at)
	return b, err
}

// page reads a page with its overflow pages.
func (f *pageFile) page(id uint64) (page, error) {
	if id >= uint64(f.size/f.pageSize) {
		return nil, corruptf("it has %d bytes and refers to page %d", f.size, id)
	}
	at := int64(id) * f.pageSize
	b, err := f.read(at, f.pageSize)
	switch p := page(b); {
	case err != nil:
		return nil, err
	case p.id() != id:
		return nil, corruptf("page %d has the id %d", id, p.id())
	case p.overflow() > 0:
		return f.read(at, int64(1+p.overflow())*f.pageSize)
	}
	return b, nil
}

// page has at least pageHeaderSize bytes.
type page []byte

func (p page) id() uint64       { return native.Uint64(p) }
func (p page) flags() uint16    { return native.Uint16(p[8:]) }
func (p page) count() int       { return int(native.Uint16(p[10:])) }
func (p page) overflow() uint64 { return uint64(native.Uint32(p[12:])) }

// element is a key with its value or, in a branch, its child. It aliases its page.
type element struct {
	key, value []byte
	flags      uint32
	child      uint64
	at         int // offset of key in the page
}

// element returns element i and reports whether it lies within the page.
func (p page) element(i int) (e element, ok bool) {
	header := pageHeaderSize + i*elementSize
	if header+elementSize > len(p) {
		return e, false
	}
	field := func(n int) int64 { return int64(native.Uint32(p[header+4*n:])) }
	var at, keySize, valueSize int64
	if p.flags() == branchPage {
		at = field(0)
		keySize = field(1)
		e.child = native.Uint64(p[header+8:])
	} else {
		e.flags = uint32(field(0))
		at = field(1)
		keySize = field(2)
		valueSize = field(3)
	}
	at += int64(header)
	if keySize == 0 || at+keySize+valueSize > int64(len(p)) {
		return e, false
	}
	e.at = int(at)
	e.key = p[at:][:keySize]
	e.value = p[at+keySize:][:valueSize]
	return e, true
}

// inlinePage returns the page that is stored within a small bucket's value, or nil.
func (e element) inlinePage() page {
	if len(e.value) < bucketHeaderSize+pageHeaderSize || native.Uint64(e.value) != 0 {
		return nil
	}
	return e.value[bucketHeaderSize:]
}

// buckets returns the top-level buckets by name. Each may be walked once after a call.
func (f *pageFile) buckets() (map[string]element, error) {
	f.seen = map[uint64]bool{0: true, 1: true}
	buckets := map[string]element{}
	w := treeWalk{file: f, flags: bucketElement, do: func(e element) error {
		buckets[string(e.key)] = e
		return nil
	}}
	return buckets, w.descend(f.meta.root(), nil, 0)
}

// each calls do for the elements of a bucket in key order. The zero element is an empty bucket.
func (f *pageFile) each(bucket element, do func(element) error) error {
	w := treeWalk{file: f, do: do}
	switch p := bucket.inlinePage(); {
	case bucket.key == nil:
		return nil
	case len(bucket.value) == bucketHeaderSize:
		return w.descend(native.Uint64(bucket.value), nil, 0)
	case p != nil && p.id() == 0 && p.flags() == leafPage:
		return w.visit(p, nil, 0)
	}
	return corruptf("bucket %.20q has an invalid header", bucket.key)
}

// treeWalk traverses one B+tree and checks the invariants that bbolt relies on.
type treeWalk struct {
	file  *pageFile
	flags uint32 // required of each leaf element
	do    func(element) error
	last  []byte // the previous key
}

func (w *treeWalk) descend(id uint64, firstKey []byte, depth int) error {
	p, err := w.file.page(id)
	if err != nil {
		return err
	}
	for i := id; i <= id+p.overflow(); i++ {
		if w.file.seen[i] || i >= w.file.meta.pages() || depth > maxTreeDepth {
			return corruptf("invalid reference to page %d", i)
		}
		w.file.seen[i] = true
	}
	return w.visit(p, firstKey, depth)
}

// visit walks p. Unless p is the root, it must begin with firstKey, its key in the parent.
func (w *treeWalk) visit(p page, firstKey []byte, depth int) error {
	branch := p.flags() == branchPage
	if !branch && p.flags() != leafPage {
		return corruptf("page %d has the type %#x", p.id(), p.flags())
	}
	// Keys and values follow the elements without padding, which exposes a wrong count or size.
	if _, used := p.element(0); p.count() == 0 && (used || branch || depth > 0) {
		return corruptf("page %d has lost its elements", p.id())
	}
	next := pageHeaderSize + p.count()*elementSize
	for i := range p.count() {
		e, ok := p.element(i)
		var err error
		switch {
		case !ok || e.at != next || !branch && e.flags != w.flags:
			err = corruptf("element %d of page %d is invalid", i, p.id())
		case bytes.Compare(e.key, w.last) <= 0 ||
			i == 0 && depth > 0 && !bytes.Equal(e.key, firstKey):
			err = corruptf("key %d of page %d is out of order", i, p.id())
		case branch:
			err = w.descend(e.child, e.key, depth+1)
		default:
			w.last = e.key
			err = w.do(e)
		}
		if err != nil {
			return err
		}
		next += len(e.key) + len(e.value)
	}
	return nil
}

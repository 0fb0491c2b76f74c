package cluster

import (
	"encoding/binary"
	"fmt"
	"slices"

	"oncelog/cluster/raftstore"
)

// errCorrupt reports a log entry or snapshot that cannot be decoded or replayed.
var errCorrupt = raftstore.ErrCorrupt

// Payloads use Kafka's flexible encoding (KIP-482). Integers are big-endian. A string or list
// starts with its length + 1, or 0 for null. Every struct ends with its tagged fields.

// writer encodes records. It is owned by one goroutine.
type writer struct {
	b       []byte
	records int // number of records in b
	tagsAt  int // position of the count of the tagged fields that are being written
}

// record writes one record. fields writes its payload, including the tagged fields.
func (w *writer) record(key recordKey, version int, fields func()) {
	w.records++
	w.sized(func() {
		w.uvarint(frameVersion)
		w.uvarint(int(key))
		w.uvarint(version)
		fields()
	})
}

// sized prefixes the output of write with its length.
func (w *writer) sized(write func()) {
	at := len(w.b)
	w.byte(0)
	write()
	var length [binary.MaxVarintLen64]byte
	n := binary.PutUvarint(length[:], uint64(len(w.b)-at-1))
	w.b = slices.Replace(w.b, at, at+1, length[:n]...)
}

// tags ends the fixed fields of a struct. Calls of tag may follow, in ascending order.
func (w *writer) tags() {
	w.tagsAt = len(w.b)
	w.byte(0)
}

// tag writes a tagged field if it is present.
func (w *writer) tag(tag int, present bool, value func()) {
	if present {
		w.b[w.tagsAt]++
		w.uvarint(tag)
		w.sized(value)
	}
}

func (w *writer) byte(v byte)     { w.b = append(w.b, v) }
func (w *writer) uvarint(v int)   { w.b = binary.AppendUvarint(w.b, uint64(v)) }
func (w *writer) int16(v int16)   { w.b = binary.BigEndian.AppendUint16(w.b, uint16(v)) }
func (w *writer) int32(v int32)   { w.b = binary.BigEndian.AppendUint32(w.b, uint32(v)) }
func (w *writer) int64(v int64)   { w.b = binary.BigEndian.AppendUint64(w.b, uint64(v)) }
func (w *writer) id(id [16]byte)  { w.b = append(w.b, id[:]...) }
func (w *writer) count(n int)     { w.uvarint(n + 1) }
func (w *writer) string(s string) { w.optional(&s) }

func (w *writer) bool(v bool) {
	if v {
		w.byte(1)
	} else {
		w.byte(0)
	}
}

func (w *writer) optional(s *string) {
	if s == nil {
		w.byte(0)
		return
	}
	w.count(len(*s))
	w.b = append(w.b, *s...)
}

func (w *writer) int32s(vs []int32) {
	w.count(len(vs))
	for _, v := range vs {
		w.int32(v)
	}
}

func (w *writer) ids(ids [][16]byte) {
	w.count(len(ids))
	for _, id := range ids {
		w.id(id)
	}
}

// reader decodes values from src. The first invalid value sets err, and later reads return zero
// values. Lengths and counts are checked against the remaining input before any allocation.
type reader struct {
	src []byte
	err error
}

func (r *reader) fail(what string) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s, %d bytes left", errCorrupt, what, len(r.src))
	}
	r.src = nil
}

// failNewer rejects a value that only a later release can have written.
func (r *reader) failNewer(what string, value any) {
	r.fail(fmt.Sprintf("%s %v is unknown: written by a newer broker", what, value))
}

// sized calls read on a value that is prefixed with its length. read must consume all of it.
func (r *reader) sized(read func()) {
	value := r.bytes(r.uvarint())
	rest := r.src
	r.src = value
	if read(); len(r.src) > 0 {
		r.fail("bytes after the last field")
	}
	if r.err == nil {
		r.src = rest
	}
}

// tags reads the tagged fields that end a struct. field reads the value of a tag and reports
// whether the tag is known. It is nil if the struct has no tagged fields.
func (r *reader) tags(field func(tag uint64) bool) {
	for range r.bounded(r.uvarint(), 2) {
		tag := r.uvarint()
		r.sized(func() {
			if field == nil || !field(tag) {
				r.failNewer("tag", tag)
			}
		})
	}
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.src)
	if n <= 0 {
		r.fail("bad varint")
		return 0
	}
	r.src = r.src[n:]
	return v
}

// bytes reads n bytes. The result aliases src.
func (r *reader) bytes(n uint64) []byte {
	if n > uint64(len(r.src)) {
		r.fail("length exceeds data")
		return nil
	}
	v := r.src[:n]
	r.src = r.src[n:]
	return v
}

// fixed reads a big-endian integer of the given size.
func (r *reader) fixed(size uint64) (v uint64) {
	for _, b := range r.bytes(size) {
		v = v<<8 | uint64(b)
	}
	return v
}

func (r *reader) byte() byte   { return byte(r.fixed(1)) }
func (r *reader) int16() int16 { return int16(r.fixed(2)) }
func (r *reader) int32() int32 { return int32(r.fixed(4)) }
func (r *reader) int64() int64 { return int64(r.fixed(8)) }

func (r *reader) bool() bool {
	v := r.byte()
	if v > 1 {
		r.fail("bad boolean")
	}
	return v == 1
}

func (r *reader) id() (id [16]byte) {
	copy(id[:], r.bytes(16))
	return id
}

// bounded returns n if the remaining input can hold n elements of the given size.
func (r *reader) bounded(n uint64, size int) int {
	if n > uint64(len(r.src)/size) {
		r.fail("count exceeds data")
		return 0
	}
	return int(n)
}

// count reads the length of a list whose elements take at least size bytes each. It rejects null.
func (r *reader) count(size int) int { return r.bounded(r.uvarint()-1, size) }

func (r *reader) string() string { return string(r.bytes(r.uvarint() - 1)) }

func (r *reader) optional() *string {
	n := r.uvarint()
	if n == 0 {
		return nil
	}
	return new(string(r.bytes(n - 1)))
}

func (r *reader) int32s() []int32 { return readList(r.count(4), r.int32) }

func (r *reader) ids() [][16]byte { return readList(r.count(16), r.id) }

// readList returns n results of read, or nil if n is 0.
func readList[T any](n int, read func() T) []T {
	if n == 0 {
		return nil
	}
	list := make([]T, n)
	for i := range list {
		list[i] = read()
	}
	return list
}

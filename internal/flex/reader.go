package flex

import (
	"encoding/binary"
	"fmt"
)

// A Reader decodes values from Src. The first invalid value sets Err, and later reads return zero
// values. Lengths and counts are checked against the remaining input before any allocation.
type Reader struct {
	Src []byte
	Err error
}

// Fail sets Err, unless it is set, and discards the input.
func (r *Reader) Fail(what string) {
	if r.Err == nil {
		r.Err = fmt.Errorf("%s, %d bytes left", what, len(r.Src))
	}
	r.Src = nil
}

// Sized calls read on a value that is prefixed with its length. read must consume all of it.
func (r *Reader) Sized(read func()) {
	value := r.Bytes(r.Uvarint())
	rest := r.Src
	r.Src = value
	read()
	if len(r.Src) > 0 {
		r.Fail("bytes after the last field")
	}
	if r.Err == nil {
		r.Src = rest
	}
}

// Tags reads the tagged fields that end a struct. field reads the value of a tag and reports
// whether the tag is known. Other tags are skipped, and all if field is nil.
func (r *Reader) Tags(field func(tag uint64) bool) {
	for range r.Bounded(r.Uvarint(), 2) {
		tag := r.Uvarint()
		r.Sized(func() {
			if field == nil || !field(tag) {
				r.Src = nil
			}
		})
	}
}

// Uvarint reads an unsigned varint.
func (r *Reader) Uvarint() uint64 {
	v, n := binary.Uvarint(r.Src)
	if n <= 0 {
		r.Fail("bad varint")
		return 0
	}
	r.Src = r.Src[n:]
	return v
}

// Bytes reads n bytes. The result aliases Src.
func (r *Reader) Bytes(n uint64) []byte {
	if n > uint64(len(r.Src)) {
		r.Fail("length exceeds data")
		return nil
	}
	v := r.Src[:n]
	r.Src = r.Src[n:]
	return v
}

// Fixed reads a big-endian integer of the given size.
func (r *Reader) Fixed(size uint64) (v uint64) {
	for _, b := range r.Bytes(size) {
		v = v<<8 | uint64(b)
	}
	return v
}

// Byte reads an int8.
func (r *Reader) Byte() byte { return byte(r.Fixed(1)) }

// Int16 reads an int16.
func (r *Reader) Int16() int16 { return int16(r.Fixed(2)) }

// Int32 reads an int32.
func (r *Reader) Int32() int32 { return int32(r.Fixed(4)) }

// Int64 reads an int64.
func (r *Reader) Int64() int64 { return int64(r.Fixed(8)) }

// Bool reads a boolean.
func (r *Reader) Bool() bool {
	v := r.Byte()
	if v > 1 {
		r.Fail("bad boolean")
	}
	return v == 1
}

// ID reads a UUID.
func (r *Reader) ID() (id [16]byte) {
	copy(id[:], r.Bytes(16))
	return id
}

// Bounded returns n if the remaining input can hold n elements of the given size.
func (r *Reader) Bounded(n uint64, size int) int {
	if n > uint64(len(r.Src)/size) {
		r.Fail("count exceeds data")
		return 0
	}
	return int(n)
}

// Count reads the length of a list whose elements take at least size bytes each. It rejects null.
func (r *Reader) Count(size int) int { return r.Bounded(r.Uvarint()-1, size) }

// Null consumes a null string or list, and reports whether there was one.
func (r *Reader) Null() bool {
	null := len(r.Src) > 0 && r.Src[0] == 0
	if null {
		r.Src = r.Src[1:]
	}
	return null
}

// Text reads a string. It rejects null.
func (r *Reader) Text() string { return string(r.Bytes(r.Uvarint() - 1)) }

// Optional reads a nullable string.
func (r *Reader) Optional() *string {
	if r.Null() {
		return nil
	}
	return new(r.Text())
}

// KeyString reads a string with an int16 length. It rejects null.
func (r *Reader) KeyString() string { return string(r.Bytes(uint64(r.Int16()))) }

// Int32s reads a list.
func (r *Reader) Int32s() []int32 { return ReadList(r.Count(4), r.Int32) }

// IDs reads a list of UUIDs.
func (r *Reader) IDs() [][16]byte { return ReadList(r.Count(16), r.ID) }

// ReadList returns n results of read, or nil if n is 0.
func ReadList[T any](n int, read func() T) []T {
	if n == 0 {
		return nil
	}
	list := make([]T, n)
	for i := range list {
		list[i] = read()
	}
	return list
}

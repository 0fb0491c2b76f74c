package flex

import (
	"encoding/binary"
	"slices"
)

// A Writer appends values to Buf.
type Writer struct {
	Buf    []byte
	tagsAt int // position of the count of the tagged fields that are being written
}

// Sized prefixes the output of write with its length.
func (w *Writer) Sized(write func()) {
	at := len(w.Buf)
	w.Byte(0)
	write()
	var length [binary.MaxVarintLen64]byte
	n := binary.PutUvarint(length[:], uint64(len(w.Buf)-at-1))
	w.Buf = slices.Replace(w.Buf, at, at+1, length[:n]...)
}

// Tags ends the fixed fields of a struct. Calls of Tag may follow, in ascending order.
func (w *Writer) Tags() {
	w.tagsAt = len(w.Buf)
	w.Byte(0)
}

// Tag writes a tagged field if it is present. Its value may contain structs.
func (w *Writer) Tag(tag int, present bool, value func()) {
	if present {
		at := w.tagsAt
		w.Buf[at]++
		w.Uvarint(tag)
		w.Sized(value)
		w.tagsAt = at
	}
}

// Byte writes an int8.
func (w *Writer) Byte(v byte) { w.Buf = append(w.Buf, v) }

// Uvarint writes v, which must not be negative.
func (w *Writer) Uvarint(v int) { w.Buf = binary.AppendUvarint(w.Buf, uint64(v)) }

// Int16 writes v.
func (w *Writer) Int16(v int16) { w.Buf = binary.BigEndian.AppendUint16(w.Buf, uint16(v)) }

// Int32 writes v.
func (w *Writer) Int32(v int32) { w.Buf = binary.BigEndian.AppendUint32(w.Buf, uint32(v)) }

// Int64 writes v.
func (w *Writer) Int64(v int64) { w.Buf = binary.BigEndian.AppendUint64(w.Buf, uint64(v)) }

// ID writes a UUID.
func (w *Writer) ID(id [16]byte) { w.Buf = append(w.Buf, id[:]...) }

// Count starts a list of n elements. -1 means null.
func (w *Writer) Count(n int) { w.Uvarint(n + 1) }

// Bool writes v.
func (w *Writer) Bool(v bool) {
	if v {
		w.Byte(1)
	} else {
		w.Byte(0)
	}
}

// Text writes a string.
func (w *Writer) Text(s string) { w.Optional(&s) }

// Optional writes a nullable string.
func (w *Writer) Optional(s *string) {
	if s == nil {
		w.Byte(0)
		return
	}
	w.Count(len(*s))
	w.Buf = append(w.Buf, *s...)
}

// KeyString writes a string with an int16 length. s must have at most 32,767 bytes.
func (w *Writer) KeyString(s string) {
	w.Int16(int16(len(s)))
	w.Buf = append(w.Buf, s...)
}

// Int32s writes a list.
func (w *Writer) Int32s(list []int32) { WriteList(w, list, w.Int32) }

// IDs writes a list of UUIDs.
func (w *Writer) IDs(list [][16]byte) { WriteList(w, list, w.ID) }

// WriteList writes the length of list, and calls write for each element.
func WriteList[T any](w *Writer, list []T, write func(T)) {
	w.Count(len(list))
	for _, v := range list {
		write(v)
	}
}

package protocol

import "encoding/binary"

// Uvarint decodes an unsigned 32-bit varint. Like Kafka, it reads at most five bytes and discards
// excess bits. The second result is the number of bytes read, 0 if b is too short, or -1 if the
// varint is too long.
func Uvarint(b []byte) (uint32, int) {
	var v uint32
	for i := range min(len(b), 5) {
		c := b[i]
		v |= uint32(c&0x7f) << (7 * i)
		if c < 0x80 {
			return v, i + 1
		}
	}
	if len(b) >= 5 {
		return 0, -1
	}
	return 0, 0
}

// Varint decodes a zig-zag 32-bit varint; see Uvarint.
func Varint(b []byte) (int32, int) {
	u, n := Uvarint(b)
	return int32(u>>1) ^ -int32(u&1), n
}

// Varlong decodes a zig-zag 64-bit varint of at most ten bytes; see Uvarint.
func Varlong(b []byte) (int64, int) {
	var v uint64
	for i := range min(len(b), 10) {
		c := b[i]
		v |= uint64(c&0x7f) << (7 * i)
		if c < 0x80 {
			return int64(v>>1) ^ -int64(v&1), i + 1
		}
	}
	if len(b) >= 10 {
		return 0, -1
	}
	return 0, 0
}

// AppendUvarint appends an unsigned varint.
func AppendUvarint(dst []byte, v uint32) []byte { return binary.AppendUvarint(dst, uint64(v)) }

// AppendVarint appends a zig-zag varint.
func AppendVarint(dst []byte, v int32) []byte { return AppendVarlong(dst, int64(v)) }

// AppendVarlong appends a zig-zag varint.
func AppendVarlong(dst []byte, v int64) []byte { return binary.AppendVarint(dst, v) }

// varintLen returns the size of v as a zig-zag varint.
func varintLen(v int64) int {
	n := 1
	for u := uint64(v<<1) ^ uint64(v>>63); u >= 0x80; u >>= 7 {
		n++
	}
	return n
}

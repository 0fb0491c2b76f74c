package protocol

import (
	"slices"
	"strconv"
)

// Codec is a compression codec, numbered as in a batch's attributes.
type Codec int8

// The compression codecs.
const (
	CodecNone Codec = iota
	CodecGzip
	CodecSnappy
	CodecLZ4
	CodecZstd
)

var codecNames = [...]string{"none", "gzip", "snappy", "lz4", "zstd"}

// Valid reports whether c is a known codec.
func (c Codec) Valid() bool { return c >= CodecNone && c <= CodecZstd }

// String returns Kafka's name for the codec.
func (c Codec) String() string {
	if !c.Valid() {
		return "codec " + strconv.Itoa(int(c))
	}
	return codecNames[c]
}

// ParseCodec returns the named codec. "uncompressed" is a synonym for "none".
func ParseCodec(name string) (Codec, bool) {
	if name == "uncompressed" {
		return CodecNone, true
	}
	if c := slices.Index(codecNames[:], name); c >= 0 {
		return Codec(c), true
	}
	return 0, false
}

// maxPooled is the largest buffer that is kept for reuse, in bytes.
const maxPooled = 1 << 20

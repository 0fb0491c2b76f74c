package protocol

import (
	"errors"
	"fmt"
	"io"
	"sync"
)

// windowSize is the size of a cursor's decompression buffer, in bytes.
const windowSize = 64 << 10

// cursor reads the records of a batch. It reads an uncompressed batch in place, and a compressed
// one through a sliding window. It is owned by one goroutine.
type cursor struct {
	buf      []byte // buf[pos:end] is unread
	pos, end int
	base     int64   // decompressed bytes before buf[0]
	src      decoder // nil if the batch is uncompressed
	maxBytes int64   // limits the output of src, if positive
}

var windowPool = sync.Pool{New: func() any {
	b := make([]byte, windowSize)
	return &b
}}

var (
	errRecordsTruncated = fmt.Errorf("%w: record data is truncated", ErrInvalid)
	errVarintTooLong    = fmt.Errorf("%w: varint is too long", ErrInvalid)
)

func (b Batch) cursor(from origin) (cursor, error) {
	codec := b.Header().Codec()
	payload := b[BatchHeaderLen:]
	if codec == CodecNone {
		return cursor{buf: payload, end: len(payload)}, nil
	}
	d, err := newDecoder(codec, payload, from)
	if err != nil {
		return cursor{}, err
	}
	return cursor{buf: *windowPool.Get().(*[]byte), src: d}, nil
}

// close returns the decoder and the window to their pools.
func (c *cursor) close() {
	if c.src == nil {
		return
	}
	c.src.free()
	c.releaseWindow()
	*c = cursor{}
}

// offset returns the cursor's position in the uncompressed payload.
func (c *cursor) offset() int64 { return c.base + int64(c.pos) }

// fill buffers at least n unread bytes, or returns io.EOF if the payload ends first. The window
// grows only as data arrives.
func (c *cursor) fill(n int) error {
	if c.end-c.pos >= n {
		return nil
	}
	if c.src == nil {
		return io.EOF
	}
	c.base += int64(c.pos)
	c.end = copy(c.buf, c.buf[c.pos:c.end])
	c.pos = 0
	for c.end < n {
		if c.end == len(c.buf) {
			grown := make([]byte, min(2*len(c.buf), max(n, windowSize)))
			copy(grown, c.buf)
			c.releaseWindow()
			c.buf = grown
		}
		got, err := c.src.Read(c.buf[c.end:])
		c.end += got
		if c.maxBytes > 0 && c.base+int64(c.end) > c.maxBytes {
			return ErrDecompressedSize
		}
		if err == nil || got > 0 {
			continue
		}
		if errors.Is(err, io.EOF) {
			return io.EOF
		}
		return fmt.Errorf("%w: %w", ErrDecompress, err)
	}
	return nil
}

// releaseWindow returns the window to its pool, unless it has grown.
func (c *cursor) releaseWindow() {
	if cap(c.buf) == windowSize {
		b := c.buf
		windowPool.Put(&b)
	}
}

// varint reads a zig-zag varint of 32 bits.
func (c *cursor) varint() (int32, error) {
	if c.pos < c.end && c.buf[c.pos] < 0x80 {
		u := c.buf[c.pos]
		c.pos++
		return int32(u>>1) ^ -int32(u&1), nil
	}
	if err := c.fill(5); err != nil && err != io.EOF {
		return 0, err
	}
	v, n := Varint(c.buf[c.pos:c.end])
	return v, c.advance(n)
}

// varlong reads a zig-zag varint of 64 bits.
func (c *cursor) varlong() (int64, error) {
	if c.pos < c.end && c.buf[c.pos] < 0x80 {
		u := c.buf[c.pos]
		c.pos++
		return int64(u>>1) ^ -int64(u&1), nil
	}
	if err := c.fill(10); err != nil && err != io.EOF {
		return 0, err
	}
	v, n := Varlong(c.buf[c.pos:c.end])
	return v, c.advance(n)
}

// advance consumes a varint, given the size that Varint or Varlong returned.
func (c *cursor) advance(n int) error {
	if n > 0 {
		c.pos += n
		return nil
	}
	if n == 0 {
		return errRecordsTruncated
	}
	return errVarintTooLong
}

// skip discards n bytes.
func (c *cursor) skip(n int64) error {
	for {
		buffered := int64(c.end - c.pos)
		if n <= buffered {
			c.pos += int(n)
			return nil
		}
		n -= buffered
		c.pos = c.end
		if err := c.fill(1); err != nil {
			return noEOF(err)
		}
	}
}

// copyTo writes the next n bytes to w.
func (c *cursor) copyTo(w io.Writer, n int64) error {
	for n > 0 {
		if err := c.fill(1); err != nil {
			return noEOF(err)
		}
		part := c.buf[c.pos:min(int64(c.end), int64(c.pos)+n)]
		if _, err := w.Write(part); err != nil {
			return err
		}
		c.pos += len(part)
		n -= int64(len(part))
	}
	return nil
}

// noEOF converts io.EOF to errRecordsTruncated.
func noEOF(err error) error {
	if err == io.EOF {
		return errRecordsTruncated
	}
	return err
}

package protocol

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/flate"
)

// Layout and flags of a gzip member (RFC 1952).
const (
	gzipMagic      = "\x1f\x8b\x08"
	gzipHeaderLen  = 10
	gzipTrailerLen = 8

	gzipHeaderCRC = 1 << 1
	gzipExtra     = 1 << 2
	gzipName      = 1 << 3
	gzipComment   = 1 << 4
)

// gzipDecoder reads concatenated gzip members as Java does: it ignores reserved flags, and trailing
// bytes that do not begin with a valid header.
type gzipDecoder struct {
	body      []byte       // the payload, starting at the current member's deflate stream
	src       bytes.Reader // reads body
	r         io.Reader    // inflates src
	from      origin
	crc, size uint32 // of the current member's content so far
	pastFirst bool   // the current member is not the first
	err       error
}

func (d *gzipDecoder) reset(src []byte, from origin) error {
	d.from = from
	d.pastFirst = false
	d.err = nil
	return d.open(src)
}

// open starts the member at the beginning of src.
func (d *gzipDecoder) open(src []byte) error {
	body, ok := skipGzipHeader(src)
	if !ok {
		return errFrameHeader
	}
	d.body = body
	d.crc = 0
	d.size = 0
	d.src.Reset(body)
	if d.r == nil {
		d.r = flate.NewReader(&d.src)
		return nil
	}
	return d.r.(flate.Resetter).Reset(&d.src, nil)
}

func skipGzipHeader(src []byte) (body []byte, ok bool) {
	if len(src) < gzipHeaderLen || !bytes.HasPrefix(src, []byte(gzipMagic)) {
		return nil, false
	}
	flags := src[3]
	body = src[gzipHeaderLen:]
	if flags&gzipExtra != 0 {
		if len(body) < 2 || len(body)-2 < int(binary.LittleEndian.Uint16(body)) {
			return nil, false
		}
		body = body[2+int(binary.LittleEndian.Uint16(body)):]
	}
	for _, text := range [...]byte{gzipName, gzipComment} {
		if flags&text != 0 {
			_, body, ok = bytes.Cut(body, []byte{0})
			if !ok {
				return nil, false
			}
		}
	}
	if flags&gzipHeaderCRC != 0 {
		sum := crc32.ChecksumIEEE(src[:len(src)-len(body)])
		return bytes.CutPrefix(body, []byte{byte(sum), byte(sum >> 8)})
	}
	return body, true
}

func (d *gzipDecoder) Read(p []byte) (n int, err error) {
	for n == 0 && d.err == nil && len(p) > 0 {
		n, d.err = d.r.Read(p)
		d.crc = crc32.Update(d.crc, crc32.IEEETable, p[:n])
		d.size += uint32(n)
		if d.err == io.EOF {
			d.err = d.next()
		}
	}
	if d.err != nil && d.pastFirst && d.from == fromLog {
		d.err = io.EOF // Kafka ignores some truncated members after the last record
	}
	return n, d.err
}

// next verifies the current member's trailer and starts the next member, or returns io.EOF.
func (d *gzipDecoder) next() error {
	rest := d.body[len(d.body)-d.src.Len():]
	switch {
	case len(rest) < gzipTrailerLen:
		return io.ErrUnexpectedEOF
	case binary.LittleEndian.Uint32(rest) != d.crc, binary.LittleEndian.Uint32(rest[4:]) != d.size:
		return errChecksum
	case d.open(rest[gzipTrailerLen:]) != nil:
		return io.EOF
	}
	d.pastFirst = true
	return nil
}

func (d *gzipDecoder) free() {
	d.body = nil
	d.src.Reset(nil)
	gzipReaders.Put(d)
}

package protocol

import (
	"encoding/binary"
	"errors"
	"io"
	"math/bits"

	"github.com/pierrec/lz4/v4"
)

// The lz4 frame format. Numbers are little-endian.
//
//	frame  magic | flags | block size | [content size] | header checksum | blocks | 0 | [checksum]
//	block  length uint32 | bytes | [checksum]
const (
	lz4Magic          = 0x184d2204
	lz4LegacyMagic    = 0x184c2102
	lz4SkippableMagic = 0x184d2a00 // with any low byte

	lz4Dictionary      = 1 << 0
	lz4Reserved        = 1 << 1
	lz4ContentChecksum = 1 << 2
	lz4ContentSize     = 1 << 3
	lz4BlockChecksum   = 1 << 4
	lz4Independent     = 1 << 5

	lz4Uncompressed = 1 << 31  // flag in a block's length
	lz4LegacyBlock  = 8 << 20  // block size that only legacy frames use
	lz4History      = 64 << 10 // how far back a match may reach
	lz4Expansion    = 255      // maximum decoded bytes per compressed byte
)

const (
	errLZ4Linked     FramingError = "lz4 frame has linked blocks; compress with independent blocks"
	errLZ4Kind       FramingError = "lz4 frame is skippable or legacy; write one standard frame"
	errLZ4Dictionary FramingError = "lz4 frame names a dictionary; compress without one"
	errLZ4Frames     FramingError = "lz4 frame ends before the last record; " +
		"write one frame without empty blocks"
	errLZ4BlockEnd FramingError = "lz4 block has a match too close to its end; " +
		"update the lz4 library"
)

var errLZ4BlockSize = errors.New("block exceeds the frame's block size")

// lz4Decoder reads lz4 frames. Java reads one standard frame of independent blocks up to its first
// empty block, and verifies neither the content size nor the content checksum. A client's payload
// is read in the same way. A log may also hold linked blocks, and several frames of any kind.
type lz4Decoder struct {
	src      []byte // not yet decoded
	from     origin
	flags    byte
	blockMax int   // 0 between frames
	decoded  int64 // bytes so far
	javaEnd  int64 // value of decoded where Java stops reading; -1 until then
	err      error

	unread  []byte // remainder of the last block
	buf     []byte
	history []byte // the content that linked blocks refer to
}

func (d *lz4Decoder) reset(src []byte, from origin) error {
	*d = lz4Decoder{src: src, from: from, javaEnd: -1, buf: d.buf}
	return d.header()
}

func (d *lz4Decoder) Read(p []byte) (int, error) {
	for len(d.unread) == 0 {
		switch {
		case d.javaEnd >= 0 && (d.from == fromClient || d.err != nil):
			return 0, io.EOF
		case d.err != nil:
			return 0, d.err
		case d.blockMax == 0:
			d.err = d.header()
		default:
			d.unread, d.err = d.block(p)
		}
	}
	n := copy(p, d.unread) // a no-op if the block was decoded into p
	d.unread = d.unread[n:]
	d.decoded += int64(n)
	return n, nil
}

// stoppedEarly reports whether the decoder left bytes unread because Java would.
func (d *lz4Decoder) stoppedEarly() bool {
	return d.from == fromClient && d.javaEnd >= 0 && len(d.src) > 0
}

// markEnd records the position at which Java stops reading.
func (d *lz4Decoder) markEnd() {
	if d.javaEnd < 0 {
		d.javaEnd = d.decoded
	}
}

func (d *lz4Decoder) take(n uint32) ([]byte, error) {
	if uint64(n) > uint64(len(d.src)) {
		return nil, io.ErrUnexpectedEOF
	}
	b := d.src[:n]
	d.src = d.src[n:]
	return b, nil
}

func (d *lz4Decoder) uint32() (uint32, error) {
	b, err := d.take(4)
	if err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint32(b), nil
}

// header starts a frame, or discards a skippable one.
func (d *lz4Decoder) header() error {
	switch magic, err := d.uint32(); {
	case err != nil:
		return err
	case magic == lz4Magic:
		return d.descriptor()
	case magic != lz4LegacyMagic && magic&^0xff != lz4SkippableMagic:
		return errFrameHeader
	case d.from == fromClient:
		return errLZ4Kind
	case magic == lz4LegacyMagic:
		d.flags = 0
		d.blockMax = lz4LegacyBlock
		d.markEnd() // the frame has no end mark, so it ends at the first error
		return nil
	}
	n, err := d.uint32()
	if err == nil {
		_, err = d.take(n)
	}
	return err
}

func (d *lz4Decoder) descriptor() error {
	n := uint32(2)
	if len(d.src) > 0 && d.src[0]&lz4ContentSize != 0 {
		n += 8
	}
	b, err := d.take(n + 1)
	if err != nil {
		return err
	}
	flags := b[0]
	size := b[1]
	switch {
	case flags>>6 != 1, flags&lz4Reserved != 0, size&^0x30 != 0x40:
		return errFrameHeader
	case flags&lz4Dictionary != 0:
		return errLZ4Dictionary
	case b[n] != byte(xxh32(b[:n])>>8):
		return errChecksum
	case flags&lz4Independent == 0 && d.from == fromClient:
		return errLZ4Linked
	}
	d.flags = flags
	d.blockMax = 1 << (8 + 2*(size>>4))
	return nil
}

// block returns the content of the next block, which may be empty. It may use p as its buffer.
func (d *lz4Decoder) block(p []byte) ([]byte, error) {
	word, err := d.uint32()
	length := word &^ lz4Uncompressed
	legacy := d.blockMax == lz4LegacyBlock
	switch {
	case err != nil, legacy && (word == lz4LegacyMagic || length == 0):
		return nil, err
	case !legacy && int(length) > d.blockMax:
		return nil, errLZ4BlockSize
	case word == 0, length == 0 && d.from == fromClient:
		return nil, d.endFrame()
	case length == 0:
		d.markEnd()
	}
	block, err := d.take(length)
	if err != nil {
		return nil, err
	}
	if d.flags&lz4BlockChecksum != 0 {
		if sum, err := d.uint32(); err != nil || sum != xxh32(block) {
			return nil, errChecksum
		}
	}
	if word&lz4Uncompressed == 0 {
		block, err = d.decompress(p, block)
		if err != nil {
			return nil, err
		}
	}
	if d.flags&lz4Independent == 0 {
		d.history = lastBytes(append(d.history, lastBytes(block, lz4History)...), lz4History)
	}
	return block, nil
}

func (d *lz4Decoder) endFrame() error {
	if d.flags&lz4ContentChecksum != 0 {
		if _, err := d.uint32(); err != nil {
			return err
		}
	}
	d.blockMax = 0
	d.markEnd()
	return nil
}

// decompress decodes a block into dst, or into d.buf if dst might be too small.
func (d *lz4Decoder) decompress(dst, block []byte) ([]byte, error) {
	size := int(min(int64(d.blockMax), lz4Expansion*int64(len(block))))
	if len(dst) < size {
		if len(d.buf) < size {
			d.buf = make([]byte, 1<<bits.Len(uint(size-1)))
		}
		dst = d.buf
	}
	n, err := lz4.UncompressBlockWithDict(block, dst[:size:size], d.history)
	switch {
	case err != nil:
		return nil, err
	case d.from == fromClient && lz4EndSuspect(block, dst[:n], d.blockMax) &&
		!lz4EndValid(block, d.blockMax):
		return nil, errLZ4BlockEnd
	case n == 0:
		d.markEnd()
	}
	return dst[:n], nil
}

func (d *lz4Decoder) free() {
	*d = lz4Decoder{buf: d.buf}
	lz4Readers.Put(d)
}

func lastBytes(b []byte, n int) []byte { return b[max(len(b)-n, 0):] }

// The block format restricts how a block ends. liblz4, which Java and librdkafka use, relies on
// that; our block decoder does not check it.
const (
	lz4MinMatch     = 4
	lz4LastLiterals = 5  // minimum number of literals at the end of a block
	lz4MatchLimit   = 12 // minimum distance from the start of the last match to the end
)

// lz4EndSuspect reports, in constant time, whether block needs the full check by lz4EndValid. It
// treats the common suffix of block and content as literals. This detects faulty encoders, but not
// a block whose last five decoded bytes equal their encoding.
func lz4EndSuspect(block, content []byte, blockMax int) bool {
	same := commonSuffix(block, content, lz4MatchLimit)
	if same < lz4LastLiterals {
		return true
	}
	// Look for the two tokens of every ending whose match starts too late for a full block.
	margin := len(content) - (blockMax - lz4MatchLimit)
	for last := lz4LastLiterals - 1; last <= same; last++ {
		for match := lz4MinMatch; match+last < margin; match++ {
			if int(block[len(block)-1-last]>>4) != last {
				break
			}
			before := block[:len(block)-last-3] // the match's token and literals end here
			for n := range commonSuffix(before, content[:len(content)-last-match], 15) + 1 {
				if n == 15 || int(before[len(before)-1-n]) == n<<4|(match-lz4MinMatch) {
					return true
				}
			}
		}
	}
	return false
}

// commonSuffix returns the length of the common suffix of a and b, or limit if that is less.
func commonSuffix(a, b []byte, limit int) (n int) {
	for n < min(limit, len(a), len(b)) && a[len(a)-1-n] == b[len(b)-1-n] {
		n++
	}
	return n
}

// lz4EndValid reports whether block keeps the margins that liblz4 requires at the end of its input
// and of an output buffer of blockMax bytes.
func lz4EndValid(block []byte, blockMax int) bool {
	in := 0
	out := 0
	length := func(nibble byte) int {
		n := int(nibble)
		for more := n == 15; more && in < len(block); in++ {
			n += int(block[in])
			more = block[in] == 255
		}
		return n
	}
	for {
		token := block[in]
		in++
		literals := length(token >> 4)
		in += literals
		out += literals
		// Another sequence needs 3 bytes for the match offset and the next token.
		if len(block)-in < 3+lz4LastLiterals || out > blockMax-lz4MatchLimit {
			return in == len(block)
		}
		in += 2
		out += lz4MinMatch + length(token&15)
		if len(block)-in < lz4LastLiterals-1 || out > blockMax-lz4LastLiterals {
			return false
		}
	}
}

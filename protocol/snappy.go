package protocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/snappy"
)

// maxSnappyExpansion bounds the decoded size that a block may declare: 3 bytes decode to at most
// 64.
const maxSnappyExpansion = 22

// xerialMagic begins a payload in the block framing of Java's snappy library; a raw block has none.
var xerialMagic = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const xerialHeaderLen = 16 // magic, version, lowest compatible version

var errSnappyBlock = errors.New("invalid block")

// snappyDecoder reads both framings: xerial's blocks, and one raw block.
type snappyDecoder struct {
	src    []byte // remaining blocks
	from   origin
	framed bool
	block  []byte // current block, decoded
	pos    int    // read position in block
}

func (d *snappyDecoder) reset(src []byte, from origin) error {
	d.framed = bytes.HasPrefix(src, xerialMagic) && len(src) >= xerialHeaderLen
	if d.framed {
		src = src[xerialHeaderLen:]
	}
	d.src = src
	d.from = from
	d.block = d.block[:0]
	d.pos = 0
	return nil
}

func (d *snappyDecoder) Read(p []byte) (int, error) {
	for d.pos == len(d.block) {
		if len(d.src) == 0 {
			return 0, io.EOF
		}
		if err := d.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, d.block[d.pos:])
	d.pos += n
	return n, nil
}

// next decodes the next block.
func (d *snappyDecoder) next() error {
	block := d.src
	d.src = nil
	if d.framed {
		if bytes.HasPrefix(block, xerialMagic[:4]) {
			return d.nextStream(block)
		}
		if len(block) < 4 {
			return io.EOF // Java ignores a partial block length
		}
		n := binary.BigEndian.Uint32(block)
		if uint64(n) > uint64(len(block)-4) {
			return io.ErrUnexpectedEOF
		}
		block, d.src = block[4:4+n], block[4+n:]
	}
	size, err := snappy.DecodedLen(block)
	if err != nil {
		return err
	}
	if size > maxSnappyExpansion*len(block) {
		return errSnappyBlock
	}
	d.pos = 0
	d.block, err = snappy.DecodeStrict(d.block[:cap(d.block)], block)
	return err
}

// nextStream reads the header of a concatenated stream. Java checks the version only here. It
// reliably ignores a damaged magic number only at the end of the payload.
func (d *snappyDecoder) nextStream(src []byte) error {
	switch {
	case len(src) < xerialHeaderLen:
		return io.ErrUnexpectedEOF
	case d.from == fromClient && len(src) > xerialHeaderLen && !bytes.HasPrefix(src, xerialMagic):
		return errFrameHeader
	case d.from == fromClient && int32(binary.BigEndian.Uint32(src[len(xerialMagic):])) < 1:
		return FramingError("snappy stream has a version below 1; write version 1")
	}
	d.src = src[xerialHeaderLen:]
	return nil
}

func (d *snappyDecoder) free() {
	d.src = nil
	if cap(d.block) > maxPooled {
		d.block = nil
	}
	snappyReaders.Put(d)
}

// snappyBlock is the uncompressed size of the xerial blocks that Java writes.
const snappyBlock = 32 << 10

var snappyWriters = sync.Pool{New: func() any { return new(snappyEncoder) }}

// snappyEncoder writes xerial's framing, as Java's clients do.
type snappyEncoder struct {
	dst     io.Writer
	started bool
	pending []byte // buffered input, at most snappyBlock bytes
	packed  []byte // scratch space for a length-prefixed block
}

func (e *snappyEncoder) Reset(dst io.Writer) {
	e.dst = dst
	e.started = false
	e.pending = e.pending[:0]
}

func (e *snappyEncoder) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), snappyBlock-len(e.pending))
		e.pending = append(e.pending, rest[:n]...)
		rest = rest[n:]
		if len(e.pending) == snappyBlock {
			if err := e.flush(); err != nil {
				return 0, err
			}
		}
	}
	return len(p), nil
}

func (e *snappyEncoder) flush() error {
	if err := e.start(); err != nil {
		return err
	}
	if need := 4 + snappy.MaxEncodedLen(len(e.pending)); cap(e.packed) < need {
		e.packed = make([]byte, need)
	}
	packed := snappy.Encode(e.packed[4:cap(e.packed)], e.pending)
	binary.BigEndian.PutUint32(e.packed[:4], uint32(len(packed)))
	e.pending = e.pending[:0]
	_, err := e.dst.Write(e.packed[:4+len(packed)])
	return err
}

func (e *snappyEncoder) start() error {
	if e.started {
		return nil
	}
	e.started = true
	_, err := e.dst.Write([]byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1})
	return err
}

func (e *snappyEncoder) Close() error {
	if len(e.pending) > 0 {
		return e.flush()
	}
	return e.start()
}

func (e *snappyEncoder) free() {
	e.dst = nil
	snappyWriters.Put(e)
}

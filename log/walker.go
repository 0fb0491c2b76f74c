package log

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"oncelog/protocol"
)

// errPartial means that a file ends in the middle of a batch.
var errPartial = errors.New("incomplete batch")

// A walker iterates over the batch headers in a region of a .log, reading as little as possible. It
// validates the framing but not the records.
type walker struct {
	f      io.ReaderAt
	pos    int64 // of the next header
	end    int64 // where the valid part of the file ends
	buf    []byte
	bufPos int64 // position of buf[0] in the file
	bufLen int   // valid bytes in buf
}

// next returns the header and position of the next batch. The error is io.EOF at the end,
// errPartial for an incomplete batch, ErrCorrupt for an invalid header, and ErrUnsupportedMagic for
// an old format.
func (w *walker) next() (h protocol.BatchHeader, pos int64, err error) {
	left := w.end - w.pos
	if left <= 0 {
		return h, w.pos, io.EOF
	}
	b, err := w.bytes(int(min(left, protocol.BatchHeaderLen)))
	if err != nil {
		return h, w.pos, err
	}
	size, err := batchSize(b, w.pos)
	if err != nil {
		return h, w.pos, err
	}
	if int64(size) > left {
		return h, w.pos, errPartial
	}
	h = protocol.Batch(b).Header()
	if h.LastOffsetDelta < 0 || h.BaseOffset < 0 {
		return h, w.pos, fmt.Errorf("batch at %d has offsets %d + %d: %w",
			w.pos, h.BaseOffset, h.LastOffsetDelta, ErrCorrupt)
	}
	pos = w.pos
	w.pos += int64(size)
	return h, pos, nil
}

// bytes returns n bytes at w.pos, reading only those that are not buffered. n must not exceed
// len(w.buf).
func (w *walker) bytes(n int) ([]byte, error) {
	kept := 0
	if from := w.pos - w.bufPos; from >= 0 && from < int64(w.bufLen) {
		if from+int64(n) <= int64(w.bufLen) {
			return w.buf[from : from+int64(n)], nil
		}
		kept = copy(w.buf, w.buf[from:w.bufLen])
	}
	want := int(min(int64(len(w.buf)), w.end-w.pos))
	got, err := w.f.ReadAt(w.buf[kept:want], w.pos+int64(kept))
	got += kept
	w.bufPos = w.pos
	w.bufLen = got
	if got >= n {
		return w.buf[:n], nil
	}
	if err == io.EOF {
		err = fmt.Errorf("file ends at %d, not at %d: %w", w.pos+int64(got), w.end, ErrCorrupt)
	}
	return nil, err
}

// batchSize is protocol.BatchSize with its errors translated to those of this package.
func batchSize(b []byte, pos int64) (int, error) {
	size, err := protocol.BatchSize(b)
	switch {
	case err == nil && len(b) < protocol.BatchHeaderLen, errors.Is(err, protocol.ErrShort):
		return 0, errPartial
	case errors.Is(err, protocol.ErrMagic):
		return 0, fmt.Errorf("batch at %d: %w: %w", pos, ErrUnsupportedMagic, err)
	case err != nil:
		return 0, fmt.Errorf("batch at %d: %w: %w", pos, ErrCorrupt, err)
	}
	return size, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkNext is like next, but also verifies the CRC. It returns a nil batch if the batch does not
// fit in the buffer.
func (w *walker) checkNext() (protocol.BatchHeader, protocol.Batch, error) {
	hdr, pos, err := w.next()
	if err != nil {
		return hdr, nil, err
	}
	const covered = 21 // position of the first byte that the CRC covers
	end := w.pos
	sum := uint32(0)
	var whole protocol.Batch
	for w.pos = pos; w.pos < end; {
		b, err := w.bytes(int(min(end-w.pos, int64(len(w.buf)))))
		if err != nil {
			return hdr, nil, err
		}
		if len(b) == int(hdr.Size) {
			whole = b
		}
		part := b
		if w.pos == pos {
			part = b[covered:]
		}
		sum = crc32.Update(sum, castagnoli, part)
		w.pos += int64(len(b))
	}
	if sum != hdr.CRC {
		return hdr, nil, fmt.Errorf("batch at %d has CRC %#08x, computed %#08x: %w",
			pos, hdr.CRC, sum, ErrCorrupt)
	}
	return hdr, whole, nil
}

package inspect

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// Errors that end a scan before the end of the file.
var (
	errPartial   = errors.New("not a whole batch") // the file ends inside the batch
	errBadHeader = errors.New("not a batch")       // invalid length or magic
	errFormat    = errors.New("message format 0 or 1, which isn't supported")
)

const (
	magicEnd   = 17 // header bytes through the magic byte
	sizeOffset = 8
	frameLen   = 12 // header bytes that the length field excludes
	minLength  = 14 // smallest valid length in any message format
)

// A scanner reads a .log batch by batch. It buffers scanBuffer bytes or one batch, whichever is
// larger.
type scanner struct {
	f    io.ReaderAt
	size int64 // of the file
	pos  int64 // of the next batch

	buf    []byte
	bufPos int64 // position of buf[0]
	bufLen int   // valid bytes in buf
}

const scanBuffer = 256 << 10

func newScanner(f io.ReaderAt, size int64) *scanner {
	return &scanner{f: f, size: size, buf: make([]byte, min(size, scanBuffer))}
}

// next returns the next batch and its position, or io.EOF at the end of the file. The batch is
// valid until the following call. After an error, s.pos is unchanged.
func (s *scanner) next() (protocol.Batch, int64, error) {
	pos := s.pos
	left := s.size - pos
	if left <= 0 {
		return nil, pos, io.EOF
	}
	if left < magicEnd {
		return nil, pos, fmt.Errorf("%d bytes: %w", left, errPartial)
	}
	head, err := s.bytes(magicEnd)
	if err != nil {
		return nil, pos, err
	}
	length := int64(int32(binary.BigEndian.Uint32(head[sizeOffset:])))
	magic := head[magicEnd-1]
	switch {
	case length < minLength:
		return nil, pos, fmt.Errorf("length %d: %w", length, errBadHeader)
	case frameLen+length > left:
		return nil, pos, fmt.Errorf("%d of %d bytes: %w", left, frameLen+length, errPartial)
	case magic < 2:
		return nil, pos, errFormat
	case magic != 2 || frameLen+length < protocol.BatchHeaderLen:
		return nil, pos, fmt.Errorf("length %d, magic %d: %w", length, magic, errBadHeader)
	}
	b, err := s.bytes(int(frameLen + length))
	if err != nil {
		return nil, pos, err
	}
	s.pos += int64(len(b))
	return b, pos, nil
}

// bytes returns n bytes at s.pos. They must be within s.size.
func (s *scanner) bytes(n int) ([]byte, error) {
	if from := s.pos - s.bufPos; from >= 0 && from+int64(n) <= int64(s.bufLen) {
		return s.buf[from : from+int64(n) : from+int64(n)], nil
	}
	if n > len(s.buf) {
		s.buf = make([]byte, n)
	}
	want := int(min(int64(len(s.buf)), s.size-s.pos))
	got, err := s.f.ReadAt(s.buf[:want], s.pos)
	s.bufPos = s.pos
	s.bufLen = got
	if got >= n {
		return s.buf[:n:n], nil
	}
	s.bufLen = 0
	if err == nil || errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return nil, err
}

// openSized opens a file for reading and returns its size.
func openSized(fsys vfs.FS, name string) (vfs.File, int64, error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, 0, err
	}
	st, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, st.Size(), nil
}

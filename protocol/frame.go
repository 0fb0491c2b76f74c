package protocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// ErrFrame reports an invalid frame size.
var ErrFrame = errors.New("invalid frame")

// initialFrameBuffer is the largest buffer that is allocated before a frame's body arrives.
const initialFrameBuffer = 16 << 10

// FrameReader reads size-prefixed frames. Max must be set.
type FrameReader struct {
	Max int32 // maximum frame size in bytes
	// Grow returns a buffer with the contents of old and a capacity of at least need. It may
	// recycle old. Beyond the initial buffer, need is at most twice the number of bytes received.
	// An error from Grow aborts Read. If Grow is nil, buffers come from the heap.
	Grow func(old []byte, need int) ([]byte, error)
}

// Read reads one frame into buf and returns it without its size prefix. The buffer grows with the
// bytes received, not with the declared size. It is returned even on error.
//
// The error is io.EOF if the stream ends before the frame, io.ErrUnexpectedEOF if it ends within
// the frame, and ErrFrame if the size is not between 1 and Max.
func (f *FrameReader) Read(r io.Reader, buf []byte) ([]byte, error) {
	buf, err := f.grow(buf[:0], 4)
	if err != nil {
		return buf, err
	}
	prefix := buf[:4]
	if _, err := io.ReadFull(r, prefix); err != nil {
		return buf, err
	}
	size := int(int32(binary.BigEndian.Uint32(prefix)))
	if size <= 0 || size > int(f.Max) {
		return buf, fmt.Errorf("%w: size %d, must be 1 to %d%s",
			ErrFrame, size, f.Max, protocolHint(prefix))
	}
	for n := 0; n < size; {
		if n == cap(buf) || n == 0 {
			buf, err = f.grow(buf[:n], min(size, max(2*n, initialFrameBuffer)))
			if err != nil {
				return buf, err
			}
		}
		end := min(size, cap(buf))
		got, err := io.ReadFull(r, buf[n:end])
		n += got
		if err != nil {
			if err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return buf[:n], err
		}
		buf = buf[:n]
	}
	return buf, nil
}

func (f *FrameReader) grow(buf []byte, need int) ([]byte, error) {
	if cap(buf) >= need {
		return buf, nil
	}
	if f.Grow != nil {
		return f.Grow(buf, need)
	}
	return append(make([]byte, 0, need), buf...), nil
}

// protocolHint returns a suffix for an error message if prefix looks like HTTP or TLS.
func protocolHint(prefix []byte) string {
	switch string(prefix) {
	case "GET ", "POST", "PUT ", "HEAD", "OPTI", "CONN", "DELE", "PATC", "PRI ":
		return "; the bytes look like HTTP"
	}
	if bytes.HasPrefix(prefix, []byte{0x16, 0x03}) {
		return "; the bytes look like a TLS hello"
	}
	return ""
}

// StreamMagic begins a connection between two voters of the metadata quorum. No Kafka frame begins
// with these bytes, because they would be a negative size.
const StreamMagic = "\xffOLR"

// EnrollMagic likewise begins a connection of a node that joins or secures a cluster. It
// precedes the listener's TLS.
const EnrollMagic = "\xffOLJ"

// RecallMagic likewise begins the call of a cluster to the address of a member that is silent.
const RecallMagic = "\xffOLC"

package network

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"syscall"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const (
	// flushBytes is the amount of buffered output that triggers a write.
	flushBytes = 64 << 10

	// minSendfileBytes is the smallest section sent by sendfile. For a smaller one, a copy costs
	// less than the additional system calls.
	minSendfileBytes = 64 << 10
)

// ErrSource reports that [FrameWriter.WriteSection] could not read its source.
var ErrSource = errors.New("cannot read response data")

// errNoSendfile reports that a file has to be copied through memory.
var errNoSendfile = errors.New("sendfile is not supported")

// A FrameWriter buffers the responses of one connection and writes them to its socket.
type FrameWriter struct {
	socket  io.Writer       // nil if the output stays in buf
	raw     syscall.RawConn // nil unless socket is plain TCP
	onWrite func(n int)     // called with 0 before a write, then with its progress
	writing atomic.Bool     // a write is in progress

	buf    *buffer // nil after a flush, so that an idle connection holds none
	header []byte  // response header of the current StreamedResponse
}

// AppendBody appends the body of resp to dst, without size and response header.
func AppendBody(dst []byte, resp StreamedResponse) ([]byte, error) {
	var w FrameWriter
	defer func() { w.buf.free() }()
	if err := resp.WriteBody(&w); err != nil {
		return nil, err
	}
	return append(dst, w.buf.b[sizeLen:]...), nil
}

var errLongString = errors.New("a string of the response is too long for the protocol")

func (w *FrameWriter) writeResponse(h *protocol.RequestHeader, resp kmsg.Response) error {
	resp.SetVersion(h.Version)
	if streamed, ok := resp.(StreamedResponse); ok {
		w.header = protocol.AppendResponseHeader(w.header[:0], h.CorrelationID, resp)
		if err := streamed.WriteBody(w); err != nil {
			return err
		}
	} else {
		w.reserve(0)
		before := len(w.buf.b)
		w.buf.b = protocol.AppendResponse(w.buf.b, h.CorrelationID, resp)
		if len(w.buf.b) == before {
			return errLongString
		}
	}
	return w.flushIfFull()
}

// Begin starts a response whose body has size bytes.
func (w *FrameWriter) Begin(size int) {
	size += len(w.header)
	if w.socket == nil {
		w.reserve(sizeLen + size)
	} else {
		w.reserve(min(sizeLen+size, flushBytes))
	}
	w.buf.b = binary.BigEndian.AppendUint32(w.buf.b, uint32(size))
	w.Append(w.header)
}

// Append adds a copy of b to the body.
func (w *FrameWriter) Append(b []byte) {
	w.reserve(len(b))
	w.buf.b = append(w.buf.b, b...)
}

// WriteSection adds the first n bytes of src to the body. If file is not nil, it must hold the same
// bytes at offset, and may be used for sendfile instead of src.
func (w *FrameWriter) WriteSection(
	src io.ReaderAt, n int, file *os.File, offset int64,
) (err error) {
	done := 0
	if n >= minSendfileBytes && file != nil && w.raw != nil {
		if err := w.flush(); err != nil {
			return err
		}
		w.beginWrite()
		done, err = sendfile(w.raw, file, offset, n, w.onWrite)
		w.writing.Store(false)
		if err != errNoSendfile {
			return err
		}
	}
	for done < n {
		chunk := min(n-done, flushBytes)
		w.reserve(chunk)
		end := len(w.buf.b)
		if m, err := src.ReadAt(w.buf.b[end:end+chunk], int64(done)); m < chunk {
			return fmt.Errorf("%w: %w", ErrSource, cmp.Or(err, io.ErrUnexpectedEOF))
		}
		w.buf.b = w.buf.b[:end+chunk]
		done += chunk
		if err := w.flushIfFull(); err != nil {
			return err
		}
	}
	return nil
}

// reserve makes room for n more bytes in buf.
func (w *FrameWriter) reserve(n int) {
	if w.buf == nil {
		w.buf = newBuffer(n)
	} else {
		w.buf = w.buf.grow(n)
	}
}

func (w *FrameWriter) empty() bool { return w.buf == nil }

func (w *FrameWriter) flushIfFull() error {
	if w.socket == nil || w.buf == nil || len(w.buf.b) < flushBytes {
		return nil
	}
	return w.flush()
}

func (w *FrameWriter) flush() error {
	buf := w.buf
	w.buf = nil
	defer buf.free()
	if buf == nil || len(buf.b) == 0 {
		return nil
	}
	w.beginWrite()
	n, err := w.socket.Write(buf.b)
	w.onWrite(n)
	w.writing.Store(false)
	return err
}

func (w *FrameWriter) beginWrite() {
	w.onWrite(0)
	w.writing.Store(true)
}

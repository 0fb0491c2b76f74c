package network

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"oncelog/protocol"
)

const (
	// sizeLen is the length of the size field that starts every frame.
	sizeLen = 4

	// readBufferSize is the size of a connection's read buffer. Most requests fit, so they take one
	// system call.
	readBufferSize = 4 << 10

	// maxSizeHint bounds the buffer that is allocated up front because earlier requests of the
	// connection were large.
	maxSizeHint = 32 << 20

	// Each request lowers the size hint by 1/sizeHintDecay.
	sizeHintDecay = 16

	// minDecodeCharge is the smallest decoding reservation that is counted.
	minDecodeCharge = 512 << 10

	// overdraftTimeout is the read timeout of the overdraft holder, which blocks all other readers.
	overdraftTimeout = 10 * time.Second
)

// frameReader splits a connection's input into frames. It is owned by the connection's reader.
type frameReader struct {
	conn      net.Conn
	memory    *memoryPool
	maxBytes  int64 // socket.request.max.bytes
	clock     clock
	onRead    func(n int)
	admission admissionSlot

	in         []byte // in[start:end] is read but not consumed
	start, end int
	first      bool // no frame has been read yet
	sizeHint   int  // twice the decaying maximum of recent request sizes

	// Other goroutines read these fields to find stalled connections.
	held         atomic.Int64 // bytes held by the connection's requests
	readingSince atomic.Int64 // clock time at which the incomplete request began, or 0
	waiting      atomic.Bool  // the reader is blocked on memory
}

// frame holds the bytes of one request, without the size field. The caller must free it.
type frame struct {
	buffer          *buffer
	held            int64
	overdraftHolder bool // see memoryPool
}

// protocolError reports that the peer violated the Kafka protocol.
type protocolError struct{ text string }

func (e *protocolError) Error() string { return e.text }

func protocolErrorf(format string, args ...any) error {
	return &protocolError{fmt.Sprintf(format, args...)}
}

// next reads one frame. It returns io.EOF if the peer closed the connection between frames, and a
// *protocolError if the input is not a frame.
func (f *frameReader) next(ctx context.Context) (frame, error) {
	size, err := f.readSize(f.maxBytes, "socket.request.max.bytes")
	if err != nil {
		return frame{}, err
	}
	fr, err := f.readBody(ctx, size)
	if err != nil {
		if errors.Is(err, io.EOF) {
			err = protocolErrorf("connection ended after %d of %d bytes of a request",
				len(fr.bytes()), size)
		}
		f.free(fr)
		return frame{}, err
	}
	// With room to spare, because a request that exceeds the hint by one byte is copied whole.
	f.sizeHint = max(min(2*size, maxSizeHint), f.sizeHint-f.sizeHint/sizeHintDecay)
	return fr, nil
}

// nextUnpooled reads one frame of a login, without using request memory. The result grows only as
// data arrive.
func (f *frameReader) nextUnpooled(maxBytes int64) (data []byte, err error) {
	size, err := f.readSize(maxBytes, "sasl.server.max.receive.size")
	for err == nil && len(data) < size {
		err = f.fill(1)
		n := min(size-len(data), f.end-f.start)
		data = append(data, f.in[f.start:f.start+n]...)
		f.start += n
	}
	return data, err
}

// readSize consumes the size of a frame, which the named setting limits to maxBytes.
func (f *frameReader) readSize(maxBytes int64, setting string) (int, error) {
	if err := f.fill(sizeLen); err != nil {
		return 0, err
	}
	size := int64(int32(binary.BigEndian.Uint32(f.in[f.start:])))
	if hint := sniffProtocol(f.in[f.start:f.end]); f.first && hint != "" {
		return 0, protocolErrorf("not a Kafka request: %s", hint)
	}
	if size <= 0 || size > maxBytes {
		return 0, protocolErrorf("request of %d bytes, want 1 to %d (%s)", size, maxBytes, setting)
	}
	f.first = false
	f.start += sizeLen
	return int(size), nil
}

// buffered reports whether the next frame is complete in the read buffer.
func (f *frameReader) buffered() bool {
	have := f.in[f.start:f.end]
	return len(have) >= sizeLen && int64(len(have)-sizeLen) >= int64(binary.BigEndian.Uint32(have))
}

// fill reads until n unconsumed bytes are buffered.
func (f *frameReader) fill(n int) error {
	if f.start == f.end {
		f.start = 0
		f.end = 0
	} else if len(f.in)-f.start < n {
		f.end = copy(f.in, f.in[f.start:f.end])
		f.start = 0
	}
	for f.end-f.start < n {
		m, err := f.conn.Read(f.in[f.end:])
		f.end += m
		f.onRead(m)
		if err != nil && f.end-f.start < n {
			if f.end > f.start && errors.Is(err, io.EOF) {
				err = protocolErrorf("connection ended after %d of the 4 bytes of a size",
					f.end-f.start)
			}
			return err
		}
	}
	return nil
}

// readBody reads a frame of size bytes into a buffer that grows as data arrive. The caller must
// free the frame even after an error.
func (f *frameReader) readBody(ctx context.Context, size int) (fr frame, err error) {
	if err := f.admission.acquire(ctx, size); err != nil {
		return frame{}, err
	}
	have := min(size, f.end-f.start)
	step := min(size, max(have+readBufferSize, f.sizeHint))
	if !f.memory.tryAcquire(int64(step)) {
		step = min(size, have+readBufferSize)
		if _, err := f.acquire(ctx, int64(step), false); err != nil {
			return frame{}, err
		}
	}
	f.held.Add(int64(step))
	fr = frame{buffer: newBuffer(step), held: int64(step)}
	f.readingSince.Store(int64(f.clock.now()))
	defer f.readingSince.Store(0)
	fr.buffer.b = append(fr.buffer.b, f.in[f.start:f.start+have]...)
	f.start += have
	overdraft := false
	for len(fr.buffer.b) < size {
		if len(fr.buffer.b) == step {
			step = min(size, 4*step)
			overdraft, err = f.grow(ctx, &fr, step, overdraft)
			if err != nil {
				break
			}
		}
		if overdraft {
			f.conn.SetReadDeadline(time.Now().Add(overdraftTimeout))
		}
		n := len(fr.buffer.b)
		m, readErr := f.conn.Read(fr.buffer.b[n:step])
		fr.buffer.b = fr.buffer.b[:n+m]
		f.onRead(m)
		if readErr != nil && n+m < size {
			err = readErr
			break
		}
	}
	if overdraft {
		f.conn.SetReadDeadline(time.Time{})
		f.memory.release(0, true)
	}
	return fr, err
}

// grow moves fr into a buffer of size bytes and reports whether fr holds the overdraft.
func (f *frameReader) grow(ctx context.Context, fr *frame, size int, overdraft bool) (bool, error) {
	more := int64(size) - fr.held
	if overdraft {
		f.memory.overdraw(more)
	} else {
		var err error
		overdraft, err = f.acquire(ctx, more, true)
		if err != nil {
			return false, err
		}
	}
	f.held.Add(more)
	*fr = frame{buffer: fr.buffer.grow(size - len(fr.buffer.b)), held: int64(size)}
	return overdraft, nil
}

// acquire calls memoryPool.acquire. The time spent waiting does not count as a stall.
func (f *frameReader) acquire(
	ctx context.Context, n int64, partial bool,
) (overdraft bool, err error) {
	f.waiting.Store(true)
	overdraft, err = f.memory.acquire(ctx, n, partial)
	f.onRead(0)
	f.waiting.Store(false)
	return overdraft, err
}

// chargeDecoding reserves memory for the decoded form of fr, until fr is freed.
func (f *frameReader) chargeDecoding(ctx context.Context, fr *frame) (err error) {
	more := int64(len(fr.bytes())) * protocol.DecodeFactor
	if more < minDecodeCharge {
		return nil
	}
	fr.overdraftHolder, err = f.acquire(ctx, more, true)
	if err != nil {
		return err
	}
	fr.held += more
	f.held.Add(more)
	return nil
}

func (f *frameReader) free(fr frame) {
	fr.buffer.free()
	f.held.Add(-fr.held)
	f.memory.release(fr.held, fr.overdraftHolder)
}

func (fr frame) bytes() []byte {
	if fr.buffer == nil {
		return nil
	}
	return fr.buffer.b
}

// sniffProtocol explains the first four bytes of a connection if they belong to another well-known
// protocol. Otherwise it returns "".
func sniffProtocol(b []byte) string {
	switch string(b[:4]) {
	case "GET ", "POST", "PUT ", "HEAD", "OPTI", "DELE", "PATC", "CONN", "TRAC", "PRI ":
		return "the peer speaks HTTP; metrics and health are on http.listener"
	case "SSH-":
		return "the peer speaks SSH"
	}
	if b[0] == 0x16 && b[1] == 3 && b[2] <= 4 {
		return "the peer speaks TLS, and this listener is plaintext; check security.protocol"
	}
	return ""
}

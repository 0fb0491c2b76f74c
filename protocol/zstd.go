package protocol

import (
	"io"
	"math/bits"
	"runtime"
	"sync"
	"weak"

	"github.com/klauspost/compress/zstd"
)

// A zstd decoder allocates the window that a frame declares, and a streaming encoder declares its
// level's full window even for little data. A match cannot reach before the start of its frame, so
// each frame is decoded with a window just large enough for its content. Only a few frames with
// large windows are decoded concurrently, which bounds memory for any number of connections.
const (
	zstdSmallWindow  = 2 << 20   // default level; unlimited concurrency
	zstdMediumWindow = 8 << 20   // level 19; one frame per processor, at least 4
	zstdMaxWindow    = 128 << 20 // level 22 and the limit of libzstd; one frame at a time

	zstdBlockMax     = 128 << 10 // maximum decoded size of a block
	zstdWindowOffset = 5         // position of the window descriptor (RFC 8878, 3.1.1.1)
)

const (
	errZstdWindow FramingError = "zstd window exceeds 128 MiB; " +
		"compress with a window log of at most 27"
	errZstdDictionary FramingError = "zstd frame names a dictionary; compress without one"
)

var (
	zstdSmall       = sync.Pool{New: func() any { return newZstdReader() }}
	zstdMedium      = sync.Pool{New: func() any { return newZstdReader() }}
	zstdMediumSlots = make(chan struct{}, max(4, runtime.GOMAXPROCS(0))) // senders block when full

	// zstdLarge is guarded by zstdLargeMu. A pool would keep one window per processor. The weak
	// pointer keeps a single one, which the garbage collector frees when it is idle.
	zstdLarge   weak.Pointer[zstd.Decoder]
	zstdLargeMu sync.Mutex
)

func newZstdReader() *zstd.Decoder {
	r, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(zstdMaxWindow))
	if err != nil {
		panic(err) // the options are constants
	}
	return r
}

// acquireZstdReader blocks until a decoder is available for the given window size.
func acquireZstdReader(window uint64) *zstd.Decoder {
	switch {
	case window <= zstdSmallWindow:
		return zstdSmall.Get().(*zstd.Decoder)
	case window <= zstdMediumWindow:
		zstdMediumSlots <- struct{}{}
		return zstdMedium.Get().(*zstd.Decoder)
	}
	zstdLargeMu.Lock()
	r := zstdLarge.Value()
	if r == nil {
		r = newZstdReader()
		zstdLarge = weak.Make(r)
	}
	return r
}

func releaseZstdReader(r *zstd.Decoder, window uint64) {
	_ = r.Reset(nil) // fails only after Close
	switch {
	case window <= zstdSmallWindow:
		zstdSmall.Put(r)
	case window <= zstdMediumWindow:
		zstdMedium.Put(r)
		<-zstdMediumSlots
	default:
		zstdLargeMu.Unlock()
	}
}

// zstdFrame is an io.Reader over one frame that replaces the window descriptor.
type zstdFrame struct {
	data       []byte
	pos        int
	window     uint64 // required window size in bytes
	descriptor byte   // replacement; 0 keeps the original
}

func (f *zstdFrame) Read(p []byte) (int, error) {
	if f.pos == len(f.data) {
		return 0, io.EOF
	}
	n := copy(p, f.data[f.pos:])
	if i := zstdWindowOffset - f.pos; f.descriptor != 0 && 0 <= i && i < n {
		p[i] = f.descriptor
	}
	f.pos += n
	return n, nil
}

// scanZstdFrame returns the first frame of src. It reads only the frame and block headers.
func scanZstdFrame(src []byte, from origin) (f zstdFrame, err error) {
	var h zstd.Header
	if err := h.Decode(src); err != nil {
		return f, err
	}
	// content is an upper bound on the decoded size.
	end := uint64(h.HeaderSize) + uint64(h.SkippableSize)
	content := uint64(0)
	for last := h.Skippable; !last; {
		if end+3 > uint64(len(src)) {
			return f, io.ErrUnexpectedEOF
		}
		header := uint64(src[end]) | uint64(src[end+1])<<8 | uint64(src[end+2])<<16
		in := header >> 3
		out := header >> 3
		switch header >> 1 & 3 {
		case 1: // one repeated byte
			in = 1
		case 2: // compressed
			out = zstdBlockMax
		}
		last = header&1 != 0
		end = end + 3 + in
		content += out
	}
	if h.HasCheckSum {
		end += 4
	}
	f.window = h.WindowSize
	if h.SingleSegment {
		f.window = h.FrameContentSize
	} else if log := bits.Len64(max(content, zstdBlockMax) - 1); 1<<log < f.window {
		f.window = 1 << log
		f.descriptor = byte(log-10) << 3
	}
	switch {
	case end > uint64(len(src)):
		return f, io.ErrUnexpectedEOF
	case h.FrameContentSize > content:
		return f, zstd.ErrFrameSizeMismatch
	case h.DictionaryID != 0:
		return f, errZstdDictionary
	case f.window > zstdMaxWindow, from == fromClient && h.WindowSize > zstdMaxWindow:
		return f, errZstdWindow
	}
	f.data = src[:end]
	return f, nil
}

// zstdDecoder reads concatenated zstd frames, skippable ones included.
type zstdDecoder struct {
	src   []byte // the frames after the current one
	from  origin
	frame zstdFrame
	r     *zstd.Decoder // acquired for frame.window, or nil
	err   error
}

func (d *zstdDecoder) reset(src []byte, from origin) error {
	d.src = src
	d.from = from
	return d.next()
}

// next starts the next frame.
func (d *zstdDecoder) next() (err error) {
	d.release()
	d.frame, err = scanZstdFrame(d.src, d.from)
	if err != nil {
		return err
	}
	d.src = d.src[len(d.frame.data):]
	d.r = acquireZstdReader(d.frame.window)
	return d.r.Reset(&d.frame)
}

func (d *zstdDecoder) Read(p []byte) (n int, err error) {
	for n == 0 && d.err == nil && len(p) > 0 {
		n, d.err = d.r.Read(p)
		if d.err != io.EOF || len(d.src) == 0 {
			continue
		}
		d.err = d.next()
		if d.err == io.ErrUnexpectedEOF && d.from == fromLog {
			d.err = io.EOF // Kafka ignores some truncated frames after the last record
		}
	}
	return n, d.err
}

func (d *zstdDecoder) release() {
	if d.r != nil {
		releaseZstdReader(d.r, d.frame.window)
		d.r = nil
	}
}

func (d *zstdDecoder) free() {
	d.release()
	*d = zstdDecoder{}
	zstdReaders.Put(d)
}

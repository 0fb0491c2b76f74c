package protocol

import (
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Kafka's default compression levels.
const (
	defaultLZ4Level  = 9
	defaultZstdLevel = 3
)

// zstdWindow is the encoder's window size. It is zstd's default, which every decoder supports.
const zstdWindow = 2 << 20

// encoder compresses to a writer. Close finishes the payload; free then returns the encoder to its
// pool.
type encoder interface {
	io.WriteCloser
	Reset(dst io.Writer)
	free()
}

// newEncoder returns a pooled encoder. level is as in Kafka's compression.*.level, and 0 selects
// the default. An unsupported level is replaced by the nearest supported one. Snappy has no levels.
func newEncoder(c Codec, level int, dst io.Writer) (encoder, error) {
	var e encoder
	var err error
	switch c {
	case CodecGzip:
		e, err = newGzipEncoder(level)
	case CodecSnappy:
		e = snappyWriters.Get().(*snappyEncoder)
	case CodecLZ4:
		e, err = newLZ4Encoder(level)
	case CodecZstd:
		e, err = newZstdEncoder(level)
	default:
		return nil, fmt.Errorf("%s does not compress", c)
	}
	if err != nil {
		return nil, fmt.Errorf("%s level %d: %w", c, level, err)
	}
	e.Reset(dst)
	return e, nil
}

// encode calls write with a writer that compresses to dst, and then finishes the payload.
func encode(dst io.Writer, c Codec, level int, write func(io.Writer) error) error {
	if c == CodecNone {
		return write(dst)
	}
	e, err := newEncoder(c, level, dst)
	if err != nil {
		return err
	}
	defer e.free()
	if err := write(e); err != nil {
		return err
	}
	return e.Close()
}

// appender is an io.Writer that appends to a slice.
type appender struct {
	dst []byte
	max int // limit on len(dst); negative for no limit
}

func (a *appender) Write(p []byte) (int, error) {
	if a.max >= 0 && len(p) > a.max-len(a.dst) {
		return 0, ErrTooLarge
	}
	a.dst = append(a.dst, p...)
	return len(p), nil
}

// Compress appends src, compressed with c, to dst. level is as in Kafka's compression.*.level, and
// 0 selects the default.
func Compress(dst, src []byte, c Codec, level int) ([]byte, error) {
	if c == CodecNone {
		return append(dst, src...), nil
	}
	out := appender{dst: dst, max: -1}
	err := encode(&out, c, level, func(w io.Writer) error {
		_, err := w.Write(src)
		return err
	})
	if err != nil {
		return dst, err
	}
	return out.dst, nil
}

// gzipWriters has a pool for each level from -1 to 9.
var gzipWriters [11]sync.Pool

type gzipEncoder struct {
	*gzip.Writer
	pool *sync.Pool
}

func newGzipEncoder(level int) (encoder, error) {
	if level == 0 {
		level = gzip.DefaultCompression
	}
	level = min(max(level, gzip.DefaultCompression), gzip.BestCompression)
	pool := &gzipWriters[level+1]
	if e, ok := pool.Get().(*gzipEncoder); ok {
		return e, nil
	}
	w, err := gzip.NewWriterLevel(nil, level)
	return &gzipEncoder{Writer: w, pool: pool}, err
}

func (e *gzipEncoder) free() {
	e.Reset(nil)
	e.pool.Put(e)
}

var lz4Writers = sync.Pool{New: func() any { return &lz4Encoder{Writer: lz4.NewWriter(nil)} }}

type lz4Encoder struct{ *lz4.Writer }

// lz4Level returns the library's level for one of Kafka's. Kafka uses the fast compressor at its
// default level. At the others liblz4 tries about 2^(level-1) matches; our library tries at least
// 512.
func lz4Level(level int) lz4.CompressionLevel {
	if level <= 1 || level == defaultLZ4Level {
		return lz4.Fast
	}
	return lz4.Level1 << min(max(level-10, 0), 8)
}

func newLZ4Encoder(level int) (encoder, error) {
	e := lz4Writers.Get().(*lz4Encoder)
	e.Reset(nil)
	// Java requires independent blocks, and writes blocks of 64 KiB without checksums.
	return e, e.Apply(lz4.CompressionLevelOption(lz4Level(level)),
		lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false), lz4.ConcurrencyOption(1))
}

func (e *lz4Encoder) free() {
	e.Reset(nil)
	lz4Writers.Put(e)
}

// zstdWriters has a pool for each of the library's levels that is used.
var zstdWriters [zstd.SpeedBestCompression + 1]sync.Pool

type zstdEncoder struct {
	*zstd.Encoder
	pool *sync.Pool
}

func newZstdEncoder(level int) (encoder, error) {
	if level == 0 {
		level = defaultZstdLevel
	}
	// The library's highest level would hold up an append for up to 40 times as long.
	speed := min(zstd.EncoderLevelFromZstd(level), zstd.SpeedBestCompression)
	pool := &zstdWriters[speed]
	if e, ok := pool.Get().(*zstdEncoder); ok {
		return e, nil
	}
	w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(speed), zstd.WithEncoderConcurrency(1),
		zstd.WithLowerEncoderMem(true), zstd.WithWindowSize(zstdWindow),
		zstd.WithEncoderCRC(false), zstd.WithZeroFrames(true))
	return &zstdEncoder{Encoder: w, pool: pool}, err
}

func (e *zstdEncoder) free() {
	e.Reset(nil)
	e.pool.Put(e)
}

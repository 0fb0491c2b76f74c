package bucket

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"oncelog/controlmarkers"
	"oncelog/internal/flex"
	"oncelog/internal/objstore"
	"oncelog/protocol"
)

// ChunkBytes is the most that a chunk holds, unless it has only one batch.
const ChunkBytes = 4 << 20

const (
	chunkEntryBytes = 28
	runBytes        = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// An Index makes a piece readable in parts.
type Index struct {
	Chunks []Chunk
	// Aborted has every aborted transaction that overlaps the piece, wherever its marker is.
	Aborted []controlmarkers.Aborted
}

// A Chunk is a range of whole batches. It begins where the previous one ends.
type Chunk struct {
	Next    int64 // offset
	End     int64 // position
	MaxTime int64
	CRC     uint32
}

// eachRun reads size bytes, and calls f with runs of whole batches whose CRCs are right. A run is
// valid only during the call. Malformed bytes yield protocol.ErrCorrupt.
func eachRun(r io.Reader, size int64, f func(run []byte) error) error {
	buf := make([]byte, min(size, runBytes))
	have := 0
	for left := size; left > 0; {
		n, err := io.ReadFull(r, buf[have:min(int64(len(buf)), int64(have)+left)])
		if err != nil {
			return err
		}
		have += n
		left -= int64(n)
		end := 0
		need := 0
		for end < have && need == 0 {
			switch n, err := protocol.BatchSize(buf[end:have]); {
			case errors.Is(err, protocol.ErrShort):
				need = have - end + protocol.BatchHeaderLen
			case err != nil:
				return fmt.Errorf("%w: %w", protocol.ErrCorrupt, err)
			case n > have-end:
				need = n
			default:
				if err := protocol.Batch(buf[end : end+n]).CheckCRC(); err != nil {
					return err
				}
				end += n
			}
		}
		if need > 0 && (left == 0 || need > len(buf) && int64(need) > int64(have-end)+left) {
			return fmt.Errorf("%w: the last batch is incomplete", protocol.ErrCorrupt)
		}
		if end > 0 {
			if err := f(buf[:end]); err != nil {
				return err
			}
		}
		have = copy(buf, buf[end:have])
		buf = append(buf, make([]byte, max(0, need-len(buf)))...)
	}
	return nil
}

// WritePiece uploads the batches that Scan has described as the tiered piece p.
func WritePiece(
	ctx context.Context, s objstore.Store, p *Piece, batches io.ReaderAt, index *Index,
) error {
	return s.Put(ctx, p.Key, p.withIndex(batches, index))
}

// withIndex describes the index in p, and returns the object.
func (p *Piece) withIndex(batches io.ReaderAt, index *Index) *io.SectionReader {
	var trailer flex.Writer
	trailer.Int32(int32(len(index.Chunks)))
	for _, c := range index.Chunks {
		trailer.Int64(c.Next)
		trailer.Int64(c.End)
		trailer.Int64(c.MaxTime)
		trailer.Int32(int32(c.CRC))
	}
	for _, a := range index.Aborted {
		trailer.Buf = a.Append(trailer.Buf)
	}
	p.IndexBytes = int64(len(trailer.Buf))
	p.IndexCRC = crc32.Checksum(trailer.Buf, castagnoli)
	body := withTrailer{batches, p.Bytes, trailer.Buf}
	return io.NewSectionReader(body, 0, p.Bytes+p.IndexBytes)
}

type withTrailer struct {
	head    io.ReaderAt
	size    int64
	trailer []byte
}

// ReadAt relies on a SectionReader to stay within the bounds.
func (w withTrailer) ReadAt(p []byte, at int64) (n int, err error) {
	if part := p[:max(0, min(int64(len(p)), w.size-at))]; len(part) > 0 {
		n, err = w.head.ReadAt(part, at)
		if n < len(part) {
			return n, err
		}
	}
	return n + copy(p[n:], w.trailer[max(0, at-w.size):]), nil
}

// ReadIndex downloads the index of a tiered piece.
func ReadIndex(ctx context.Context, s objstore.Store, p *Piece) (*Index, error) {
	data, err := readChecked(ctx, s, p.Key, make([]byte, p.IndexBytes), p.Bytes, p.IndexCRC)
	if err != nil {
		return nil, err
	}
	index, ok := parseIndex(data, p.Bytes)
	if !ok {
		return nil, objstore.Corrupt(p.Key, "its index is malformed")
	}
	return index, nil
}

func parseIndex(data []byte, size int64) (index *Index, ok bool) {
	if len(data) < 4 || int64(binary.BigEndian.Uint32(data)) > int64(len(data)-4)/chunkEntryBytes {
		return nil, false
	}
	r := flex.Reader{Src: data}
	last := Chunk{}
	index = &Index{Chunks: make([]Chunk, r.Int32())}
	for i := range index.Chunks {
		c := Chunk{r.Int64(), r.Int64(), r.Int64(), uint32(r.Int32())}
		if c.Next <= last.Next || c.End <= last.End {
			return nil, false
		}
		index.Chunks[i] = c
		last = c
	}
	for entry := range slices.Chunk(r.Src, controlmarkers.EntrySize) {
		a, err := controlmarkers.ParseAborted(entry)
		index.Aborted = append(index.Aborted, a)
		if err != nil {
			return nil, false
		}
	}
	return index, last.End == size && size > 0
}

// ChunkSize returns the number of bytes in the i-th chunk.
func (x *Index) ChunkSize(i int) int64 {
	if i == 0 {
		return x.Chunks[0].End
	}
	return x.Chunks[i].End - x.Chunks[i-1].End
}

// ReadChunk downloads the i-th chunk of a piece into buf, which it grows if necessary. The result
// consists of whole batches.
func ReadChunk(
	ctx context.Context, s objstore.Store, p *Piece, x *Index, i int, buf []byte,
) ([]byte, error) {
	size := x.ChunkSize(i)
	c := x.Chunks[i]
	buf = slices.Grow(buf[:0], int(size))[:size]
	data, err := readChecked(ctx, s, p.Key, buf, c.End-size, c.CRC)
	for rest := data; len(rest) > 0 && err == nil; {
		_, rest, err = protocol.SplitBatch(rest)
		if err != nil {
			err = objstore.Corrupt(p.Key, err)
		}
	}
	return data, err
}

func readChecked(
	ctx context.Context, s objstore.Store, key string, buf []byte, at int64, sum uint32,
) ([]byte, error) {
	if err := objstore.ReadAt(ctx, s, key, buf, at); err != nil {
		return nil, err
	}
	if crc32.Checksum(buf, castagnoli) != sum {
		return nil, objstore.Corrupt(key, fmt.Sprint("the bytes from ", at, " on have a wrong CRC"))
	}
	return buf, nil
}

// readPiece calls f with the runs of a piece. Only its end shows that their offsets were right.
func readPiece(ctx context.Context, s objstore.Store, p *Piece, f func(run []byte) error) error {
	r, err := objstore.GetRange(ctx, s, p.Key, p.At, p.Bytes)
	if err != nil {
		return err
	}
	defer r.Close()
	sum := uint32(0)
	err = eachRun(r, p.Bytes, func(run []byte) error {
		sum = crc32.Update(sum, castagnoli, run)
		return errors.Join(f(run), ctx.Err())
	})
	if errors.Is(err, protocol.ErrCorrupt) {
		return objstore.Corrupt(p.Key, err)
	}
	if err == nil && sum != p.CRC {
		return objstore.Corrupt(p.Key, "it has a wrong CRC")
	}
	return err
}

// VerifyPiece reads a piece, and its index if it has one.
func VerifyPiece(ctx context.Context, s objstore.Store, p *Piece) error {
	if p.IndexBytes > 0 {
		if _, err := ReadIndex(ctx, s, p); err != nil {
			return err
		}
	}
	return readPiece(ctx, s, p, func([]byte) error { return nil })
}

package bucket

import (
	"fmt"
	"hash/crc32"
	"io"

	"oncelog/logdir"
	"oncelog/protocol"
)

// batchCRCStart is the first byte that the CRC of a batch covers.
const batchCRCStart = 21

// A scanner checks the batches that are written to it in any portions, and describes them.
type scanner struct {
	piece  Piece
	chunks []Chunk // only if tiered
	tiered bool

	head       [protocol.BatchHeaderLen]byte
	header     protocol.BatchHeader // valid once seen has passed the head
	seen       int                  // bytes of the current batch
	sum        uint32               // of the current batch
	total      uint32               // of all bytes
	chunkStart int64
}

// Write returns protocol.ErrCorrupt for a malformed batch.
func (s *scanner) Write(data []byte) (int, error) {
	for rest := data; len(rest) > 0; {
		var n int
		if s.seen < len(s.head) {
			n = copy(s.head[s.seen:], rest)
			if err := s.begin(s.seen + n); err != nil {
				return 0, err
			}
		} else {
			n = min(len(rest), int(s.header.Size)-s.seen)
			s.sum = crc32.Update(s.sum, castagnoli, rest[:n])
			s.extendChunk(rest[:n])
		}
		s.total = crc32.Update(s.total, castagnoli, rest[:n])
		rest = rest[n:]
		s.seen += n
		if s.seen >= len(s.head) && s.seen == int(s.header.Size) {
			if err := s.end(); err != nil {
				return 0, err
			}
		}
	}
	return len(data), nil
}

// begin starts a batch if it has all bytes of the head.
func (s *scanner) begin(have int) error {
	if have < len(s.head) {
		return nil
	}
	if _, err := protocol.BatchSize(s.head[:]); err != nil {
		return fmt.Errorf("%w: %w", protocol.ErrCorrupt, err)
	}
	s.header = protocol.Batch(s.head[:]).Header()
	s.sum = crc32.Checksum(s.head[batchCRCStart:], castagnoli)
	full := s.piece.Bytes+int64(s.header.Size)-s.chunkStart > ChunkBytes
	if s.tiered && (s.chunks == nil || full) {
		s.chunks = append(s.chunks, Chunk{MaxTime: -1})
		s.chunkStart = s.piece.Bytes
	}
	s.extendChunk(s.head[:])
	return nil
}

func (s *scanner) extendChunk(data []byte) {
	if s.tiered {
		c := &s.chunks[len(s.chunks)-1]
		c.CRC = crc32.Update(c.CRC, castagnoli, data)
	}
}

func (s *scanner) end() error {
	h := &s.header
	p := &s.piece
	if s.sum != h.CRC {
		return fmt.Errorf("%w: CRC is %#08x, computed %#08x", protocol.ErrCorrupt, h.CRC, s.sum)
	}
	if p.Bytes == 0 {
		p.Base = h.BaseOffset
	}
	p.Sparse = p.Sparse || p.Bytes > 0 && h.BaseOffset > p.Last+1
	if s.tiered && (p.Epochs == nil || h.LeaderEpoch > p.LastEpoch) {
		p.Epochs = append(p.Epochs, logdir.EpochStart{Epoch: h.LeaderEpoch, Start: h.BaseOffset})
	}
	p.CRC = s.total
	p.Bytes += int64(h.Size)
	p.Last = h.LastOffset()
	p.Next = p.Last + 1
	p.LastEpoch = h.LeaderEpoch
	if s.tiered {
		c := &s.chunks[len(s.chunks)-1]
		c.Next = p.Next
		c.End = p.Bytes
		c.MaxTime = max(c.MaxTime, h.MaxTimestamp)
		p.MaxTime = max(p.MaxTime, c.MaxTime)
	}
	s.seen = 0
	return nil
}

// result returns the piece that stands for the offsets in [base, next).
func (s *scanner) result(base, next int64) (Piece, error) {
	p := s.piece
	if s.seen > 0 || p.Bytes == 0 {
		return p, fmt.Errorf("%w: the last batch is incomplete", protocol.ErrCorrupt)
	}
	p.Sparse = p.Sparse || p.Base > base || p.Next < next
	p.Base = base
	p.Next = next
	return p, nil
}

func newTierScanner() *scanner { return &scanner{tiered: true, piece: Piece{MaxTime: -1}} }

// Scan checks the batches of a new tiered piece for the offsets in [base, next), and returns what
// follows from them.
func Scan(batches *io.SectionReader, base, next int64) (Piece, []Chunk, error) {
	s := newTierScanner()
	if _, err := io.CopyBuffer(s, batches,
		make([]byte, min(batches.Size()+1, runBytes))); err != nil {
		return Piece{}, nil, err
	}
	p, err := s.result(base, next)
	return p, s.chunks, err
}

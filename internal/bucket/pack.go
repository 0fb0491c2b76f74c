package bucket

import (
	"context"
	"io"
	"sort"
	"sync"

	"oncelog/internal/objstore"
)

// A Pack is the upload of pieces of many partitions as one object. It checks the batches while the
// store reads them, so that each byte is read from the disk only once.
type Pack struct {
	parts []*part
	size  int64

	mu     sync.Mutex // serializes reads
	failed error
}

// A part is a source of a piece, at its position in the pack.
type part struct {
	*io.SectionReader
	at      int64
	scanned int64
	piece   *packed
}

type packed struct {
	scanner
	index          int
	at, base, next int64
}

// A SourceError is the failure to read the piece with an index, as opposed to one of the store.
type SourceError struct {
	Index int
	Err   error
}

func (e SourceError) Error() string { return e.Err.Error() }
func (e SourceError) Unwrap() error { return e.Err }

// Add appends a piece for the offsets in [base, next), whose batches are those of the sources.
func (p *Pack) Add(base, next int64, sources []*io.SectionReader) {
	piece := &packed{at: p.size, base: base, next: next}
	if n := len(p.parts); n > 0 {
		piece.index = p.parts[n-1].piece.index + 1
	}
	for _, r := range sources {
		p.parts = append(p.parts, &part{SectionReader: r, at: p.size, piece: piece})
		p.size += r.Size()
	}
}

// Size returns the number of bytes.
func (p *Pack) Size() int64 { return p.size }

// Sources returns their number.
func (p *Pack) Sources() int { return len(p.parts) }

// ReadAt implements io.ReaderAt.
func (p *Pack) ReadAt(buf []byte, at int64) (n int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := sort.Search(len(p.parts), func(i int) bool { return p.parts[i].at > at }) - 1
	for ; n < len(buf) && i < len(p.parts) && p.failed == nil; i++ {
		part := p.parts[i]
		from := at + int64(n) - part.at
		portion := buf[n:min(int64(len(buf)), int64(n)+part.Size()-from)]
		if err := part.read(portion, from); err != nil {
			p.failed = SourceError{part.piece.index, err}
			break
		}
		n += len(portion)
	}
	if n < len(buf) && p.failed == nil {
		return n, io.EOF
	}
	return n, p.failed
}

// read fills buf, and scans the bytes that continue those that are scanned.
func (p *part) read(buf []byte, from int64) error {
	if n, err := p.ReadAt(buf, from); n < len(buf) {
		if err == io.EOF {
			return io.ErrUnexpectedEOF
		}
		return err
	}
	end := from + int64(len(buf))
	if from > p.scanned || end <= p.scanned {
		return nil
	}
	_, err := p.piece.Write(buf[p.scanned-from:])
	p.scanned = end
	return err
}

// Upload stores the pack, and returns its pieces in the order in which they were added.
func (p *Pack) Upload(ctx context.Context, s objstore.Store, key string) ([]Piece, error) {
	err := s.Put(ctx, key, io.NewSectionReader(p, 0, p.size))
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failed != nil {
		return nil, p.failed
	}
	if err != nil {
		return nil, err
	}
	var pieces []Piece
	for _, part := range p.parts {
		if part.scanned < part.Size() {
			return nil, io.ErrShortWrite // every store reads from the first byte to the last
		}
		if part.piece.index < len(pieces) {
			continue
		}
		piece, err := part.piece.result(part.piece.base, part.piece.next)
		if err != nil {
			return nil, SourceError{part.piece.index, err}
		}
		piece.Key = key
		piece.At = part.piece.at
		pieces = append(pieces, piece)
	}
	return pieces, nil
}

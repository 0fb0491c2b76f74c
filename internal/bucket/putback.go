package bucket

import (
	"context"
	"errors"
	"io"

	"oncelog/controlmarkers"
	"oncelog/internal/objstore"
)

var errDiffers = errors.New("the log's records differ from the object's")

// PutBack uploads a tiered piece again under its own key, which also mends every backup that refers
// to it. It writes only bytes that have the checksums of the piece, so objects stay immutable.
func PutBack(
	ctx context.Context, s objstore.Store, p *Piece, sources []*io.SectionReader,
	aborted []controlmarkers.Aborted,
) error {
	batches := p.join(sources)
	found, chunks, err := Scan(batches, p.Base, p.Next)
	if err != nil {
		return err
	}
	body := found.withIndex(batches, &Index{chunks, aborted})
	if found.Bytes != p.Bytes || found.CRC != p.CRC || found.IndexBytes != p.IndexBytes ||
		found.IndexCRC != p.IndexCRC {
		return errDiffers
	}
	return s.Put(ctx, p.Key, body)
}

// Has reports whether the batches of p are those of sources.
func (p *Piece) Has(sources []*io.SectionReader) bool {
	found, _, err := Scan(p.join(sources), p.Base, p.Next)
	return err == nil && found.Bytes == p.Bytes && found.CRC == p.CRC
}

func (p *Piece) join(sources []*io.SectionReader) *io.SectionReader {
	var joined Pack
	joined.Add(p.Base, p.Next, sources)
	return io.NewSectionReader(&joined, 0, joined.Size())
}

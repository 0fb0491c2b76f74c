package bucket

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"

	"oncelog/internal/objstore"
	"oncelog/logdir"
)

const (
	// format is the version of manifests and catalogs.
	format = 1
	// maxDocumentBytes bounds a manifest or a catalog, also after its decompression.
	maxDocumentBytes = 1 << 30
	// maxPieceBytes bounds the batches of a piece, and its index.
	maxPieceBytes = 1 << 31
)

// A Manifest lists the pieces of a partition's tier, sorted by Next. It refers only to pieces of
// its predecessor and of its own upload. Those of v0.5.0 list the pieces of its backup too.
type Manifest struct {
	Pieces []Piece `json:"pieces"`
}

// A Piece describes the batches that have offsets in [Base, Next). A tiered piece is an object, and
// the piece of a backup is part of a pack.
type Piece struct {
	Key       string `json:"key"`
	At        int64  `json:"at,omitempty"` // its position in the object
	Base      int64  `json:"base"`
	Next      int64  `json:"next"`
	Bytes     int64  `json:"bytes"` // of the batches
	CRC       uint32 `json:"crc"`
	Last      int64  `json:"last"` // the last offset of the last batch
	LastEpoch int32  `json:"lastEpoch"`
	Sparse    bool   `json:"sparse,omitempty"` // compaction has removed batches

	// Only a tiered piece has these.
	IndexBytes int64               `json:"indexBytes,omitempty"`
	IndexCRC   uint32              `json:"indexCrc,omitempty"`
	MaxTime    int64               `json:"maxTime,omitempty"` // the greatest timestamp, or -1
	Written    int64               `json:"written,omitempty"` // Unix milliseconds
	Epochs     []logdir.EpochStart `json:"epochs,omitempty"`
	// Lost counts the first offsets, which were in neither tier when the piece was made.
	Lost int64 `json:"lost,omitempty"`
}

// InTier reports whether p is part of a tier that holds [start, end).
func (p Piece) InTier(start, end int64) bool {
	return p.IndexBytes > 0 && p.Next > start && p.Next <= end
}

// ReadManifest downloads a manifest. That of the key "" is empty.
func ReadManifest(ctx context.Context, s objstore.Store, key string) (m Manifest, err error) {
	if key == "" {
		return m, nil
	}
	if err := readDocument(ctx, s, key, &m); err != nil {
		return Manifest{}, err
	}
	if err := checkPieces(m.Pieces); err != nil {
		return Manifest{}, objstore.Corrupt(key, err)
	}
	return m, nil
}

func checkPieces(pieces []Piece) error {
	for i, p := range pieces {
		if p.Base < 0 || p.Next <= p.Base || i > 0 && p.Next < pieces[i-1].Next || p.At < 0 ||
			uint64(p.Bytes) > maxPieceBytes || uint64(p.IndexBytes) > maxPieceBytes {
			return fmt.Errorf("piece %d is impossible", i)
		}
	}
	return nil
}

type document struct {
	Format  int             `json:"format"`
	Content json.RawMessage `json:"content"`
}

// WriteDocument uploads a Manifest or a catalog.
func WriteDocument(ctx context.Context, s objstore.Store, key string, content any) error {
	var data bytes.Buffer
	raw, err := json.Marshal(content)
	if err != nil {
		return err
	}
	if len(raw) > maxDocumentBytes-100 {
		return fmt.Errorf("%s would have %d bytes, and could not be read again", key, len(raw))
	}
	// The other levels allocate a megabyte, and most manifests are small.
	w, _ := gzip.NewWriterLevel(&data, gzip.StatelessCompression)
	if err := json.NewEncoder(w).Encode(document{format, raw}); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	return objstore.PutBytes(ctx, s, key, data.Bytes())
}

func readDocument(ctx context.Context, s objstore.Store, key string, content any) error {
	data, err := objstore.ReadAll(ctx, s, key, maxDocumentBytes)
	if err != nil {
		return err
	}
	var d document
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		data, err = io.ReadAll(io.LimitReader(r, maxDocumentBytes))
	}
	if err == nil {
		err = json.Unmarshal(data, &d)
	}
	if err == nil && d.Format != format {
		return fmt.Errorf("%s has format %d, which this release cannot read: use a later one",
			key, d.Format)
	}
	if err == nil {
		err = json.Unmarshal(d.Content, content)
	}
	if err != nil {
		return objstore.Corrupt(key, err)
	}
	return nil
}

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
	// format is the version of manifests and points.
	format = 1
	// maxDocumentBytes bounds a manifest or a point, also after its decompression.
	maxDocumentBytes = 512 << 20
	// maxPieceBytes bounds the batches of a piece, and its index.
	maxPieceBytes = 1 << 31
)

// A Manifest lists the pieces of a partition, sorted by Next. They may overlap. It refers only to
// pieces of its predecessor and of its own upload.
type Manifest struct {
	Pieces []Piece `json:"pieces"`
	// Whole is when the pieces of the backup were last all replaced, in Unix milliseconds.
	Whole int64 `json:"whole,omitempty"`
}

// A Piece describes an object with the batches that have offsets in [Base, Next).
type Piece struct {
	Key       string `json:"key"`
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
	for i, p := range m.Pieces {
		if p.Base < 0 || p.Next <= p.Base || i > 0 && p.Next < m.Pieces[i-1].Next ||
			uint64(p.Bytes) > maxPieceBytes || uint64(p.IndexBytes) > maxPieceBytes {
			return Manifest{}, objstore.Corrupt(key, fmt.Sprint("piece ", i, " is impossible"))
		}
	}
	return m, nil
}

type document struct {
	Format  int             `json:"format"`
	Content json.RawMessage `json:"content"`
}

// WriteDocument uploads a Manifest or a Point.
func WriteDocument(ctx context.Context, s objstore.Store, key string, content any) error {
	var data bytes.Buffer
	raw, err := json.Marshal(content)
	if err != nil {
		return err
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

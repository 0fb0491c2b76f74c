package protocol

import (
	"crypto/sha256"
	"fmt"
	"io"
	"math"
)

// RecordInfo describes a record that Walk visits.
type RecordInfo struct {
	Index          int   // zero-based position in the batch
	Length         int32 // size after the length varint
	TimestampDelta int64 // ms
	OffsetDelta    int32
	KeySize        int32 // negative if null
	ValueSize      int32 // negative if null
	NullKey        bool
	NullValue      bool // a tombstone, in a compacted topic
}

// Walk validates every record of the batch in constant memory, and calls visit for each unless
// visit is nil. If visit fails, Walk stops and returns that error. limit is the maximum size of a
// record in a compressed batch (max.decompressed.message.bytes).
//
// The error is ErrInvalid for a malformed record, a record above limit or a wrong record count, and
// ErrDecompress for a payload that its codec cannot read.
func (b Batch) Walk(limit int64, visit func(RecordInfo) error) error {
	return b.walk(fromLog, limit, 0, nil, visit)
}

// WalkProduced is Walk for a batch that is not in a log yet. It also rejects, with ErrDecompress,
// the framings that Kafka's Java client cannot read.
func (b Batch) WalkProduced(limit int64, visit func(RecordInfo) error) error {
	return b.WalkBounded(limit, 0, visit)
}

// WalkBounded is like WalkProduced, but stops with ErrDecompressedSize as soon as it has
// decompressed more than maxBytes, if that is positive.
func (b Batch) WalkBounded(limit, maxBytes int64, visit func(RecordInfo) error) error {
	return b.walk(fromClient, limit, maxBytes, nil, visit)
}

// WalkKeys is like Walk without a size limit, but also passes the digest of each record's key to
// visit. The digest is undefined for a null key.
func (b Batch) WalkKeys(visit func(r RecordInfo, id *KeyID) error) error {
	var id KeyID
	return b.walk(fromLog, math.MaxInt32, 0, &id, func(r RecordInfo) error { return visit(r, &id) })
}

func (b Batch) walk(
	from origin, limit, maxBytes int64, id *KeyID, visit func(RecordInfo) error,
) error {
	c, err := b.cursor(from)
	if err != nil {
		return err
	}
	defer c.close()
	c.maxBytes = maxBytes
	if c.src == nil {
		limit = math.MaxInt64
	}
	for i := range int(b.Header().NumRecords) {
		info := RecordInfo{Index: i}
		if id != nil || !c.trySkipRecord(&info, limit) {
			if err := c.skipRecord(&info, limit, id); err != nil {
				d, ok := c.src.(*lz4Decoder)
				if ok && err == errRecordsTruncated && d.stoppedEarly() {
					err = fmt.Errorf("%w: %w", ErrDecompress, errLZ4Frames)
				}
				return fmt.Errorf("record %d: %w", i, err)
			}
		}
		if visit != nil {
			if err := visit(info); err != nil {
				return err
			}
		}
	}
	return c.checkEnd()
}

// checkEnd verifies that no data follows the last record.
func (c *cursor) checkEnd() error {
	err := c.fill(1)
	if err != nil && err != io.EOF {
		return err
	}
	if d, ok := c.src.(*lz4Decoder); ok && d.javaEnd == c.offset() {
		return nil // Kafka appends a batch without looking beyond its first frame
	}
	if err == nil {
		return fmt.Errorf("%w: trailing bytes after the last record", ErrInvalid)
	}
	return nil
}

// readPrefix reads the fields that precede a record's key, and returns where the record ends.
func (c *cursor) readPrefix(info *RecordInfo, limit int64) (end int64, err error) {
	info.Length, err = c.varint()
	if err != nil {
		return 0, err
	}
	if info.Length < 0 || int64(info.Length) > limit {
		return 0, fmt.Errorf("%w: length %d, the limit is %d", ErrInvalid, info.Length, limit)
	}
	end = c.offset() + int64(info.Length)
	if err := c.skip(1); err != nil { // attributes, unused
		return 0, err
	}
	info.TimestampDelta, err = c.varlong()
	if err != nil {
		return 0, err
	}
	info.OffsetDelta, err = c.varint()
	return end, err
}

// trySkipRecord is the fast path of skipRecord. It handles a valid, fully buffered record without
// headers whose varints have at most three bytes. For any other record it consumes nothing and
// returns false.
func (c *cursor) trySkipRecord(info *RecordInfo, limit int64) bool {
	b := c.buf[c.pos:c.end]
	length, n := shortVarint(b)
	if n == 0 || length < 0 || int64(length) > limit || int(length) > len(b)-n {
		return false
	}
	total := n + int(length)
	b = b[n:total]
	if len(b) == 0 {
		return false
	}
	b = b[1:] // attributes
	timestamp, n := shortVarint(b)
	b = b[n:]
	offset, m := shortVarint(b)
	b = b[m:]
	if n == 0 || m == 0 {
		return false
	}
	key, n := shortVarint(b)
	if n == 0 || int(key) > len(b)-n {
		return false
	}
	b = b[n+max(int(key), 0):]
	value, n := shortVarint(b)
	if n == 0 || int(value) > len(b)-n {
		return false
	}
	b = b[n+max(int(value), 0):]
	if len(b) != 1 || b[0] != 0 { // number of headers
		return false
	}
	info.Length = length
	info.TimestampDelta = int64(timestamp)
	info.OffsetDelta = offset
	info.KeySize = key
	info.ValueSize = value
	info.NullKey = key < 0
	info.NullValue = value < 0
	c.pos += total
	return true
}

// shortVarint decodes a zig-zag varint of at most three bytes. n is 0 if there is none.
func shortVarint(b []byte) (v int32, n int) {
	switch {
	case len(b) > 0 && b[0] < 0x80:
		v = int32(b[0])
		n = 1
	case len(b) > 1 && b[1] < 0x80:
		v = int32(b[0]&0x7f) | int32(b[1])<<7
		n = 2
	case len(b) > 2 && b[2] < 0x80:
		v = int32(b[0]&0x7f) | int32(b[1]&0x7f)<<7 | int32(b[2])<<14
		n = 3
	}
	return v>>1 ^ -(v & 1), n
}

// skipRecord validates and consumes one record. It fills in info, and id unless that is nil.
func (c *cursor) skipRecord(info *RecordInfo, limit int64, id *KeyID) error {
	end, err := c.readPrefix(info, limit)
	if err != nil {
		return err
	}
	n, err := c.skipKey(end, id)
	if err != nil {
		return err
	}
	info.KeySize = n
	info.NullKey = n < 0
	n, err = c.skipBytes(end)
	if err != nil {
		return err
	}
	info.ValueSize = n
	info.NullValue = n < 0
	headers, err := c.varint()
	if err != nil {
		return err
	}
	if headers < 0 || int64(headers) > end-c.offset() {
		return fmt.Errorf("%w: %d headers", ErrInvalid, headers)
	}
	for range headers {
		n, err := c.skipBytes(end)
		if err != nil {
			return err
		}
		if n < 0 {
			return fmt.Errorf("%w: header key is null", ErrInvalid)
		}
		if _, err := c.skipBytes(end); err != nil {
			return err
		}
	}
	if c.offset() != end {
		return fmt.Errorf("%w: length %d, read %d",
			ErrInvalid, info.Length, int64(info.Length)+c.offset()-end)
	}
	return nil
}

// skipBytes skips a length-prefixed field and returns its length, which is negative for null.
func (c *cursor) skipBytes(end int64) (int32, error) {
	n, err := c.length(end)
	if err != nil || n <= 0 {
		return n, err
	}
	return n, c.skip(int64(n))
}

// length reads a field's length, and verifies that the field does not extend past end.
func (c *cursor) length(end int64) (int32, error) {
	n, err := c.varint()
	if err == nil && int64(n) > end-c.offset() {
		err = fmt.Errorf("%w: field of %d bytes is longer than its record", ErrInvalid, n)
	}
	return n, err
}

// KeyID is a collision-resistant digest of a record key: the first half of its SHA-256.
type KeyID [16]byte

// skipKey is like skipBytes, but also stores the key's digest in id if id is not nil.
func (c *cursor) skipKey(end int64, id *KeyID) (int32, error) {
	n, err := c.length(end)
	if err != nil || n < 0 || id == nil {
		if err == nil && n > 0 {
			err = c.skip(int64(n))
		}
		return n, err
	}
	if n <= windowSize {
		if err := c.fill(int(n)); err != nil {
			return n, noEOF(err)
		}
		sum := sha256.Sum256(c.buf[c.pos : c.pos+int(n)])
		copy(id[:], sum[:])
		c.pos += int(n)
		return n, nil
	}
	sum := sha256.New()
	if err := c.copyTo(sum, int64(n)); err != nil {
		return n, err
	}
	copy(id[:], sum.Sum(nil))
	return n, nil
}

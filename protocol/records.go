package protocol

import (
	"fmt"
	"math"
)

// Header is a record header. A nil Value is null.
type Header struct {
	Key   string
	Value []byte
}

// Record is one record of a batch. Nil keys and values are null.
type Record struct {
	Length         int32 // size after the length varint; ignored when encoding
	TimestampDelta int64 // ms
	OffsetDelta    int32
	Key, Value     []byte
	Headers        []Header
}

// RecordReader decodes the records of a batch one at a time. Its buffer holds one record, and grows
// with the actual data rather than the declared length. It is owned by one goroutine.
type RecordReader struct {
	c         cursor
	remaining int32
	index     int
	limit     int64
	record    Record
	err       error
}

// Records returns a reader for the batch's records. limit is the maximum size of a record in a
// compressed batch, and bounds the reader's memory. The reader reports the same errors as Walk. The
// batch must not change until Close.
func (b Batch) Records(limit int64) *RecordReader {
	r := &RecordReader{remaining: b.Header().NumRecords, limit: limit}
	if r.remaining < 0 {
		r.err = fmt.Errorf("%w: %d records", ErrInvalid, r.remaining)
		return r
	}
	r.c, r.err = b.cursor(fromLog)
	if r.err == nil && r.c.src == nil {
		r.limit = math.MaxInt64
	}
	return r
}

// Next advances to the next record. It returns false at the end or on an error; see Err.
func (r *RecordReader) Next() bool {
	if r.err != nil {
		return false
	}
	if r.remaining == 0 {
		r.err = r.c.checkEnd()
		return false
	}
	if err := r.next(); err != nil {
		r.err = fmt.Errorf("record %d: %w", r.index, err)
		return false
	}
	r.remaining--
	r.index++
	return true
}

func (r *RecordReader) next() error {
	length, err := r.c.varint()
	if err != nil {
		return err
	}
	if length < 0 || int64(length) > r.limit {
		return fmt.Errorf("%w: length %d, the limit is %d", ErrInvalid, length, r.limit)
	}
	if err := r.c.fill(int(length)); err != nil {
		return noEOF(err)
	}
	body := r.c.buf[r.c.pos : r.c.pos+int(length)]
	r.c.pos += int(length)
	r.record.Length = length
	return r.record.parse(body)
}

// Record returns the current record, which is valid until the next call to Next or Close.
func (r *RecordReader) Record() Record { return r.record }

// Err returns the error that stopped Next, or nil at the end of the batch.
func (r *RecordReader) Err() error { return r.err }

// Close releases the decoder. The reader must not be used afterwards.
func (r *RecordReader) Close() { r.c.close() }

// parse decodes body, which must be exactly one record. The key and all values alias body.
func (rec *Record) parse(body []byte) error {
	c := cursor{buf: body, end: len(body)}
	err := c.skip(1)
	if err != nil {
		return err
	}
	rec.TimestampDelta, err = c.varlong()
	if err != nil {
		return err
	}
	rec.OffsetDelta, err = c.varint()
	if err != nil {
		return err
	}
	rec.Key, err = c.bytes()
	if err != nil {
		return err
	}
	rec.Value, err = c.bytes()
	if err != nil {
		return err
	}
	n, err := c.varint()
	if err != nil {
		return err
	}
	if n < 0 || int(n) > c.end-c.pos {
		return fmt.Errorf("%w: %d headers", ErrInvalid, n)
	}
	rec.Headers = rec.Headers[:0]
	for range n {
		key, err := c.bytes()
		if err != nil {
			return err
		}
		if key == nil {
			return fmt.Errorf("%w: header key is null", ErrInvalid)
		}
		value, err := c.bytes()
		if err != nil {
			return err
		}
		rec.Headers = append(rec.Headers, Header{Key: string(key), Value: value})
	}
	if c.pos != c.end {
		return fmt.Errorf("%w: length %d, read %d", ErrInvalid, c.end, c.pos)
	}
	return nil
}

// bytes reads a length-prefixed field. It returns nil for null.
func (c *cursor) bytes() ([]byte, error) {
	n, err := c.varint()
	if err != nil || n < 0 {
		return nil, err
	}
	if int(n) > c.end-c.pos {
		return nil, fmt.Errorf("%w: field of %d bytes is longer than its record", ErrInvalid, n)
	}
	b := c.buf[c.pos : c.pos+int(n) : c.pos+int(n)]
	c.pos += int(n)
	return b, nil
}

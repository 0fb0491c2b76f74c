package protocol

import (
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
)

// BatchSpec describes the batch that AppendBatch builds. For a batch without a producer,
// ProducerID, ProducerEpoch and BaseSequence must be -1.
type BatchSpec struct {
	BaseOffset    int64
	LeaderEpoch   int32
	Codec         Codec
	Level         int   // as in Kafka's compression.*.level; 0 selects Kafka's default
	BaseTimestamp int64 // ms; records add their TimestampDelta
	MaxTimestamp  int64 // ms; if nonzero, a lower bound for the header's MaxTimestamp
	ProducerID    int64 // -1 if none
	ProducerEpoch int16 // -1 if none
	BaseSequence  int32 // sequence number of the first record; -1 if none
	Transactional bool
	Control       bool
	LogAppendTime bool // every record has the batch's maximum timestamp
	KeepDeltas    bool // keep the records' ascending OffsetDelta instead of numbering them from 0
}

var scratchPool = sync.Pool{New: func() any { return new([]byte) }}

// AppendBatch appends a batch of records to dst and returns only the appended batch. There must be
// at least one record. If dst has enough capacity, the batch is built in place and append(dst,
// batch...) copies nothing.
func AppendBatch(dst []byte, spec BatchSpec, records []Record) (Batch, error) {
	if len(records) == 0 {
		return nil, errors.New("batch has no records")
	}
	start := len(dst)
	dst = append(dst, make([]byte, BatchHeaderLen)...)
	h := BatchHeader{
		BaseOffset:    spec.BaseOffset,
		LeaderEpoch:   spec.LeaderEpoch,
		Magic:         2,
		Attributes:    spec.attributes(),
		BaseTimestamp: spec.BaseTimestamp,
		MaxTimestamp:  math.MinInt64,
		ProducerID:    spec.ProducerID,
		ProducerEpoch: spec.ProducerEpoch,
		BaseSequence:  spec.BaseSequence,
		NumRecords:    int32(len(records)),
	}
	for i := range records {
		h.MaxTimestamp = max(h.MaxTimestamp, spec.BaseTimestamp+records[i].TimestampDelta)
	}
	if spec.MaxTimestamp != 0 {
		h.MaxTimestamp = max(h.MaxTimestamp, spec.MaxTimestamp)
	}
	h.LastOffsetDelta = spec.offsetDelta(records, len(records)-1)
	if spec.Codec == CodecNone {
		dst = spec.appendRecords(dst, records)
	} else {
		scratch := scratchPool.Get().(*[]byte)
		*scratch = spec.appendRecords((*scratch)[:0], records)
		var err error
		dst, err = Compress(dst, *scratch, spec.Codec, spec.Level)
		if cap(*scratch) <= maxPooled {
			scratchPool.Put(scratch)
		}
		if err != nil {
			return nil, err
		}
	}
	return finish(dst[start:len(dst):len(dst)], h)
}

// finish writes h into b, with the final size and CRC.
func finish(b Batch, h BatchHeader) (Batch, error) {
	if len(b) > math.MaxInt32 {
		return nil, fmt.Errorf("%w: %d bytes", ErrTooLarge, len(b))
	}
	h.Size = int32(len(b))
	b.putHeader(h)
	b.updateCRC()
	return b, nil
}

func (s *BatchSpec) attributes() int16 {
	a := int16(s.Codec)
	if s.LogAppendTime {
		a |= attrAppendTime
	}
	if s.Transactional {
		a |= attrTxn
	}
	if s.Control {
		a |= attrControl
	}
	return a
}

func (s *BatchSpec) offsetDelta(records []Record, i int) int32 {
	if s.KeepDeltas {
		return records[i].OffsetDelta
	}
	return int32(i)
}

func (s *BatchSpec) appendRecords(dst []byte, records []Record) []byte {
	for i := range records {
		dst = appendRecord(dst, &records[i], s.offsetDelta(records, i))
	}
	return dst
}

func appendRecord(dst []byte, r *Record, offsetDelta int32) []byte {
	n := 1 + varintLen(r.TimestampDelta) + varintLen(int64(offsetDelta)) + bytesFieldLen(r.Key) +
		bytesFieldLen(r.Value) + varintLen(int64(len(r.Headers)))
	for _, h := range r.Headers {
		n += varintLen(int64(len(h.Key))) + len(h.Key) + bytesFieldLen(h.Value)
	}
	dst = AppendVarint(dst, int32(n))
	dst = append(dst, 0)
	dst = AppendVarlong(dst, r.TimestampDelta)
	dst = AppendVarint(dst, offsetDelta)
	dst = appendBytesField(dst, r.Key)
	dst = appendBytesField(dst, r.Value)
	dst = AppendVarint(dst, int32(len(r.Headers)))
	for _, h := range r.Headers {
		dst = AppendVarint(dst, int32(len(h.Key)))
		dst = append(dst, h.Key...)
		dst = appendBytesField(dst, h.Value)
	}
	return dst
}

func bytesFieldLen(b []byte) int {
	if b == nil {
		return 1
	}
	return varintLen(int64(len(b))) + len(b)
}

func appendBytesField(dst, b []byte) []byte {
	if b == nil {
		return AppendVarint(dst, -1)
	}
	return append(AppendVarint(dst, int32(len(b))), b...)
}

// Rebuild appends b to dst, recompressed with codec, and returns only the appended batch. It
// renumbers the offset deltas from 0. In the header, only the codec, size, CRC and last offset
// delta change.
//
// Rebuild streams the records in constant memory, and returns ErrTooLarge as soon as the output
// exceeds maxBytes. b should have passed Walk; limit has the same meaning as there.
func (b Batch) Rebuild(
	dst []byte, codec Codec, level int, limit int64, maxBytes int,
) (Batch, error) {
	c, err := b.cursor(fromLog)
	if err != nil {
		return nil, err
	}
	defer c.close()
	if c.src == nil {
		limit = math.MaxInt64
	}
	start := len(dst)
	out := appender{
		dst: append(dst, make([]byte, BatchHeaderLen)...),
		max: start + max(maxBytes, BatchHeaderLen),
	}
	h := b.Header()
	err = encode(&out, codec, level, func(w io.Writer) error {
		return c.renumber(w, int(h.NumRecords), limit)
	})
	if err != nil {
		return nil, err
	}
	h.Attributes = h.Attributes&^attrCodecMask | int16(codec)
	h.LastOffsetDelta = h.NumRecords - 1
	return finish(out.dst[start:len(out.dst):len(out.dst)], h)
}

// renumber copies n records to w, numbering their offset deltas from 0.
func (c *cursor) renumber(w io.Writer, n int, limit int64) error {
	var prefix []byte
	for i := range n {
		var info RecordInfo
		end, err := c.readPrefix(&info, limit)
		if err != nil {
			return fmt.Errorf("record %d: %w", i, err)
		}
		rest := end - c.offset()
		if rest < 0 {
			return fmt.Errorf("record %d: %w: length %d", i, ErrInvalid, info.Length)
		}
		prefix, err = appendPrefix(prefix[:0], rest, info.TimestampDelta, int32(i))
		if err != nil {
			return fmt.Errorf("record %d: %w", i, err)
		}
		if _, err := w.Write(prefix); err != nil {
			return err
		}
		if err := c.copyTo(w, rest); err != nil {
			return fmt.Errorf("record %d: %w", i, err)
		}
	}
	return c.checkEnd()
}

package protocol

import (
	"fmt"
	"io"
	"math"
)

// FilterOptions configures [Batch.Filter].
type FilterOptions struct {
	// Keep reports whether to keep the record at the given zero-based index in the batch.
	Keep func(index int) bool
	// Horizon is the new delete horizon (KIP-534), in ms. Zero keeps the existing one, if any.
	Horizon int64
}

// Filter appends a copy of b with only the selected records to dst, and returns only the appended
// batch. It preserves the codec, offsets, timestamps, sequence numbers, producer and leader epoch.
// It streams the records in constant memory.
//
// If no record is kept, the result is a bare header, as in Kafka: uncompressed, without a delete
// horizon, and with base timestamp -1.
func (b Batch) Filter(dst []byte, o FilterOptions) (Batch, error) {
	c, err := b.cursor(fromLog)
	if err != nil {
		return nil, err
	}
	defer c.close()
	start := len(dst)
	out := appender{dst: append(dst, make([]byte, BatchHeaderLen)...), max: -1}
	h := b.Header()
	n := h.NumRecords
	h.Attributes &= attrCodecMask | attrAppendTime | attrTxn | attrControl | attrHorizon
	h.NumRecords = 0
	err = encode(&out, h.Codec(), 0, func(w io.Writer) error { return c.filter(w, &h, int(n), o) })
	if err != nil {
		return nil, err
	}
	if h.NumRecords == 0 {
		out.dst = out.dst[:start+BatchHeaderLen]
		h = b.Header()
		h.Attributes &= attrAppendTime | attrTxn | attrControl
		h.BaseTimestamp = -1
		h.NumRecords = 0
	}
	return finish(out.dst[start:len(out.dst):len(out.dst)], h)
}

// filter reads n records, copies the selected ones to w and updates h to match. h must be the
// batch's header with NumRecords set to 0. As in Kafka, the first kept record sets the base
// timestamp, unless that field holds a delete horizon.
func (c *cursor) filter(w io.Writer, h *BatchHeader, n int, o FilterOptions) error {
	original := *h
	rebase := !original.HasDeleteHorizon()
	if o.Horizon != 0 {
		h.Attributes |= attrHorizon
		h.BaseTimestamp = o.Horizon
		rebase = false
	}
	if !original.LogAppendTime() {
		h.MaxTimestamp = -1
	}
	var prefix [32]byte
	for i := range n {
		var info RecordInfo
		end, err := c.readPrefix(&info, math.MaxInt32)
		if err != nil {
			return fmt.Errorf("record %d: %w", i, err)
		}
		rest := end - c.offset()
		if rest < 0 {
			return fmt.Errorf("record %d: %w: length %d", i, ErrInvalid, info.Length)
		}
		if !o.Keep(i) {
			if err := c.skip(rest); err != nil {
				return fmt.Errorf("record %d: %w", i, err)
			}
			continue
		}
		timestamp := original.Timestamp(info.TimestampDelta)
		if rebase {
			h.BaseTimestamp = timestamp
			rebase = false
		}
		h.MaxTimestamp = max(h.MaxTimestamp, timestamp)
		h.NumRecords++
		p, err := appendPrefix(prefix[:0], rest, timestamp-h.BaseTimestamp, info.OffsetDelta)
		if err == nil {
			_, err = w.Write(p)
		}
		if err == nil {
			err = c.copyTo(w, rest)
		}
		if err != nil {
			return fmt.Errorf("record %d: %w", i, err)
		}
	}
	return c.checkEnd()
}

// appendPrefix appends the fields of a record that precede its key. rest is the encoded size of the
// remaining fields.
func appendPrefix(dst []byte, rest, timestampDelta int64, offsetDelta int32) ([]byte, error) {
	length := rest + int64(1+varintLen(timestampDelta)+varintLen(int64(offsetDelta)))
	if length > math.MaxInt32 {
		return dst, ErrTooLarge
	}
	dst = AppendVarint(dst, int32(length))
	dst = append(dst, 0)
	dst = AppendVarlong(dst, timestampDelta)
	return AppendVarint(dst, offsetDelta), nil
}

package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// BatchHeaderLen is the length of the header of a magic-2 batch, in bytes.
const BatchHeaderLen = 61

const (
	logOverhead    = 12 // base offset and length field, which the length excludes
	magicOffset    = 16
	crcOffset      = 17
	crcStart       = 21 // first byte that the CRC covers
	minRecordSize  = 14 // what Kafka calls the minimum record overhead (magic 0)
	attrCodecMask  = 0x07
	attrAppendTime = 1 << 3
	attrTxn        = 1 << 4
	attrControl    = 1 << 5
	attrHorizon    = 1 << 6
)

// Errors for an invalid batch. They are returned wrapped with details.
var (
	ErrShort    = errors.New("incomplete batch")
	ErrCorrupt  = errors.New("corrupt batch")
	ErrMagic    = errors.New("batch uses an old message format")
	ErrTooLarge = errors.New("batch too large")
	// ErrDecompressedSize is the ErrTooLarge of a batch that expands beyond a limit.
	ErrDecompressedSize = fmt.Errorf("%w after decompression", ErrTooLarge)
	ErrInvalid          = errors.New("invalid record")
	// ErrDecompress reports a payload that its codec cannot read. It wraps ErrCorrupt.
	ErrDecompress = fmt.Errorf("%w: payload does not decompress", ErrCorrupt)
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch is one complete record batch of magic 2: a header and its records, which may be compressed
// together. SplitBatch, AppendBatch and Rebuild return batches, which are at least BatchHeaderLen
// long. The methods read and write the bytes in place.
type Batch []byte

// BatchHeader is the header of a batch.
type BatchHeader struct {
	BaseOffset      int64
	Size            int32 // total size in bytes: the length field + 12
	LeaderEpoch     int32
	Magic           int8
	CRC             uint32 // CRC-32C of everything after this field
	Attributes      int16
	LastOffsetDelta int32
	BaseTimestamp   int64 // ms; the delete horizon if HasDeleteHorizon
	MaxTimestamp    int64 // ms; -1 if none
	ProducerID      int64 // -1 if none
	ProducerEpoch   int16 // -1 if none
	BaseSequence    int32 // -1 if none
	NumRecords      int32 // 0 if compaction removed every record
}

// LastOffset returns the offset of the last record, even if compaction has removed that record.
func (h BatchHeader) LastOffset() int64 { return h.BaseOffset + int64(h.LastOffsetDelta) }

// LastSequence returns the sequence number of the last record, or -1 if the batch has none.
func (h BatchHeader) LastSequence() int32 {
	if h.BaseSequence < 0 {
		return -1
	}
	return AddSequence(h.BaseSequence, h.LastOffsetDelta)
}

// AddSequence returns the sequence number n records after seq. It wraps from MaxInt32 to 0.
func AddSequence(seq, n int32) int32 {
	return int32((int64(seq) + int64(n)) & math.MaxInt32)
}

// Codec returns the compression codec, which may be invalid; see [Codec.Valid].
func (h BatchHeader) Codec() Codec { return Codec(h.Attributes & attrCodecMask) }

// Transactional reports whether the batch belongs to a transaction.
func (h BatchHeader) Transactional() bool { return h.Attributes&attrTxn != 0 }

// Control reports whether the batch holds a control record, not data.
func (h BatchHeader) Control() bool { return h.Attributes&attrControl != 0 }

// LogAppendTime reports whether every record has MaxTimestamp as its timestamp.
func (h BatchHeader) LogAppendTime() bool { return h.Attributes&attrAppendTime != 0 }

// HasDeleteHorizon reports whether BaseTimestamp is the delete horizon of the batch (KIP-534).
func (h BatchHeader) HasDeleteHorizon() bool { return h.Attributes&attrHorizon != 0 }

// Timestamp returns the timestamp, in ms, of a record with the given delta.
func (h BatchHeader) Timestamp(delta int64) int64 {
	if h.LogAppendTime() {
		return h.MaxTimestamp
	}
	return h.BaseTimestamp + delta
}

// Header decodes the header.
func (b Batch) Header() BatchHeader {
	_ = b[BatchHeaderLen-1]
	return BatchHeader{
		BaseOffset:      int64(binary.BigEndian.Uint64(b)),
		Size:            int32(binary.BigEndian.Uint32(b[8:])) + logOverhead,
		LeaderEpoch:     int32(binary.BigEndian.Uint32(b[12:])),
		Magic:           int8(b[magicOffset]),
		CRC:             binary.BigEndian.Uint32(b[crcOffset:]),
		Attributes:      int16(binary.BigEndian.Uint16(b[crcStart:])),
		LastOffsetDelta: int32(binary.BigEndian.Uint32(b[23:])),
		BaseTimestamp:   int64(binary.BigEndian.Uint64(b[27:])),
		MaxTimestamp:    int64(binary.BigEndian.Uint64(b[35:])),
		ProducerID:      int64(binary.BigEndian.Uint64(b[43:])),
		ProducerEpoch:   int16(binary.BigEndian.Uint16(b[51:])),
		BaseSequence:    int32(binary.BigEndian.Uint32(b[53:])),
		NumRecords:      int32(binary.BigEndian.Uint32(b[57:])),
	}
}

func (b Batch) putHeader(h BatchHeader) {
	_ = b[BatchHeaderLen-1]
	binary.BigEndian.PutUint64(b, uint64(h.BaseOffset))
	binary.BigEndian.PutUint32(b[8:], uint32(h.Size-logOverhead))
	binary.BigEndian.PutUint32(b[12:], uint32(h.LeaderEpoch))
	b[magicOffset] = byte(h.Magic)
	binary.BigEndian.PutUint32(b[crcOffset:], h.CRC)
	binary.BigEndian.PutUint16(b[crcStart:], uint16(h.Attributes))
	binary.BigEndian.PutUint32(b[23:], uint32(h.LastOffsetDelta))
	binary.BigEndian.PutUint64(b[27:], uint64(h.BaseTimestamp))
	binary.BigEndian.PutUint64(b[35:], uint64(h.MaxTimestamp))
	binary.BigEndian.PutUint64(b[43:], uint64(h.ProducerID))
	binary.BigEndian.PutUint16(b[51:], uint16(h.ProducerEpoch))
	binary.BigEndian.PutUint32(b[53:], uint32(h.BaseSequence))
	binary.BigEndian.PutUint32(b[57:], uint32(h.NumRecords))
}

// BatchSize returns the size of the batch at the start of src, which is at most MaxInt32. It
// returns the same errors as SplitBatch, but needs only the first 17 bytes.
func BatchSize(src []byte) (int, error) {
	if len(src) < logOverhead {
		return 0, ErrShort
	}
	length := int32(binary.BigEndian.Uint32(src[8:]))
	if length < minRecordSize {
		return 0, fmt.Errorf("%w: Record size %d is less than the minimum record overhead (%d)",
			ErrCorrupt, length, minRecordSize)
	}
	if len(src) <= magicOffset {
		return 0, ErrShort
	}
	switch magic := int8(src[magicOffset]); {
	case magic < 0 || magic > 2:
		return 0, fmt.Errorf("%w: Invalid magic found in record: %d", ErrCorrupt, magic)
	case magic < 2:
		return 0, fmt.Errorf("%w: magic %d", ErrMagic, magic)
	case length > math.MaxInt32-logOverhead:
		return 0, fmt.Errorf("%w: length %d", ErrCorrupt, length)
	case length < BatchHeaderLen-logOverhead:
		return 0, fmt.Errorf("%w: size %d is smaller than the header's %d",
			ErrCorrupt, length+logOverhead, BatchHeaderLen)
	}
	return int(length) + logOverhead, nil
}

// SplitBatch splits src after its first batch. The batch aliases src, and its capacity excludes
// rest.
//
// The error is ErrShort if src is empty or ends within the batch, ErrCorrupt if the size or magic
// is invalid, and ErrMagic for magic 0 or 1.
func SplitBatch(src []byte) (b Batch, rest []byte, err error) {
	size, err := BatchSize(src)
	if err != nil {
		return nil, src, err
	}
	if len(src) < size {
		return nil, src, fmt.Errorf("%w: %d of %d bytes", ErrShort, len(src), size)
	}
	return Batch(src[:size:size]), src[size:], nil
}

// CheckCRC verifies the batch's checksum. A mismatch is an ErrCorrupt.
func (b Batch) CheckCRC() error {
	want := binary.BigEndian.Uint32(b[crcOffset:])
	got := crc32.Checksum(b[crcStart:], castagnoli)
	if want != got {
		return fmt.Errorf("%w: CRC is %#08x, computed %#08x", ErrCorrupt, want, got)
	}
	return nil
}

// Check validates a batch from a client: its size against maxBytes (ErrTooLarge), its length, magic
// and CRC (ErrCorrupt), its counts (ErrInvalid) and its codec (ErrDecompress). It does not validate
// the records; WalkProduced does.
func (b Batch) Check(maxBytes int) error {
	size, err := BatchSize(b)
	if err != nil {
		return err
	}
	if size > maxBytes {
		return fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLarge, size, maxBytes)
	}
	if size != len(b) {
		return fmt.Errorf("%w: length field declares %d bytes, got %d", ErrCorrupt, size, len(b))
	}
	if err := b.CheckCRC(); err != nil {
		return err
	}
	h := b.Header()
	if h.NumRecords <= 0 || int64(h.LastOffsetDelta)+1 != int64(h.NumRecords) {
		return fmt.Errorf("%w: %d records, last offset delta %d",
			ErrInvalid, h.NumRecords, h.LastOffsetDelta)
	}
	if h.LastOffset() < h.BaseOffset {
		return fmt.Errorf("%w: base offset %d", ErrInvalid, h.BaseOffset)
	}
	if !h.Codec().Valid() {
		return fmt.Errorf("%w: codec %d", ErrDecompress, h.Codec())
	}
	return nil
}

// SetBase writes the base offset and the leader epoch; the CRC does not cover them.
func (b Batch) SetBase(offset int64, leaderEpoch int32) {
	binary.BigEndian.PutUint64(b, uint64(offset))
	binary.BigEndian.PutUint32(b[12:], uint32(leaderEpoch))
}

// SetProducer sets the producer's id, epoch and first sequence number, and updates the CRC.
func (b Batch) SetProducer(id int64, epoch int16, sequence int32) {
	binary.BigEndian.PutUint64(b[43:], uint64(id))
	binary.BigEndian.PutUint16(b[51:], uint16(epoch))
	binary.BigEndian.PutUint32(b[53:], uint32(sequence))
	b.updateCRC()
}

// SetMaxTimestamp sets the timestamp type and the maximum timestamp (ms), and updates the CRC. It
// does nothing if both are unchanged.
func (b Batch) SetMaxTimestamp(logAppendTime bool, ts int64) {
	attributes := binary.BigEndian.Uint16(b[crcStart:])
	want := attributes &^ attrAppendTime
	if logAppendTime {
		want |= attrAppendTime
	}
	if want == attributes && int64(binary.BigEndian.Uint64(b[35:])) == ts {
		return
	}
	binary.BigEndian.PutUint16(b[crcStart:], want)
	binary.BigEndian.PutUint64(b[35:], uint64(ts))
	b.updateCRC()
}

func (b Batch) updateCRC() {
	binary.BigEndian.PutUint32(b[crcOffset:], crc32.Checksum(b[crcStart:], castagnoli))
}

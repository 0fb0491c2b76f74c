package partition

import (
	"fmt"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/logdir"
	"oncelog/protocol"
)

// shownErrors is the number of record errors that Kafka quotes in the error message.
const shownErrors = 3

// maxRecordErrors limits the record errors in a response, because a small compressed batch can hold
// any number of invalid records. An uncompressed batch of the default maximum size cannot reach it.
const maxRecordErrors = 1 << 17

// A batchValidator validates one client batch and converts it to the topic's format. It needs no
// lock.
type batchValidator struct {
	key      logdir.Key
	cfg      *config.Topic
	now      int64 // milliseconds
	maxBytes int64 // max.decompressed.batch.bytes
	header   protocol.BatchHeader

	maxTimestamp int64 // largest record timestamp
	wrongDeltas  bool  // offset deltas are not 0, 1, 2…
	badTimestamp bool
	rejected     int           // number of invalid records
	errs         []RecordError // the first maxRecordErrors of them
}

// validate checks a batch in the same order as Kafka. It returns the batch to append: b itself, or
// a recompressed copy in *scratch.
func (v *batchValidator) validate(b protocol.Batch, scratch *[]byte) (protocol.Batch, error) {
	if len(b) >= protocol.BatchHeaderLen && b.Header().BaseOffset != 0 {
		return b, fmt.Errorf("base offset %d of a produced batch: %w",
			b.Header().BaseOffset, kerr.InvalidRecord)
	}
	if err := b.Check(int(v.cfg.MaxMessageBytes)); err != nil {
		return b, batchError(err)
	}
	v.header = b.Header()
	v.maxTimestamp = -1
	if err := v.checkHeader(); err != nil {
		return b, err
	}
	if err := b.WalkBounded(recordLimit(v.cfg), v.maxBytes, v.checkRecord); err != nil {
		return b, batchError(err)
	}
	if v.rejected > 0 {
		return b, v.recordErrors()
	}
	b, err := v.convert(b, scratch)
	if err != nil {
		return b, err
	}
	if v.cfg.LogAppendTime {
		b.SetMaxTimestamp(true, v.now)
	} else {
		b.SetMaxTimestamp(false, v.maxTimestamp)
	}
	return b, nil
}

// recordLimit returns max.decompressed.message.bytes, which applies to each record of a compressed
// batch.
func recordLimit(cfg *config.Topic) int64 {
	if cfg.MaxDecompressedMessageBytes <= 0 {
		return math.MaxInt32
	}
	return int64(cfg.MaxDecompressedMessageBytes)
}

func (v *batchValidator) checkHeader() error {
	h := &v.header
	switch {
	case h.Control():
		return fmt.Errorf("a client may not write control records: %w", kerr.InvalidRecord)
	case h.ProducerID >= 0 && h.BaseSequence < 0:
		return fmt.Errorf("sequence %d with producer id %d: %w",
			h.BaseSequence, h.ProducerID, kerr.InvalidRecord)
	case h.ProducerID < 0 && h.Transactional():
		// Kafka accepts such a batch, but does not track its transaction.
		return fmt.Errorf("a transactional batch without a producer id: %w", kerr.InvalidRecord)
	}
	return nil
}

// checkRecord checks a record's key and then its timestamp. Like Kafka, it collects errors instead
// of stopping at the first.
func (v *batchValidator) checkRecord(r protocol.RecordInfo) error {
	if int(r.OffsetDelta) != r.Index {
		v.wrongDeltas = true
	}
	ts := v.header.Timestamp(r.TimestampDelta)
	switch {
	case v.cfg.CleanupCompact && r.NullKey:
		if v.reject(r.Index) {
			v.explain("Compacted topic cannot accept message without key in topic partition %s",
				v.key)
		}
	case !v.cfg.LogAppendTime && ts != -1:
		// The arithmetic wraps as Kafka's does: the smallest int64 is out of any range.
		age := v.now - ts
		if age > v.cfg.TimestampBeforeMaxMs || -age > v.cfg.TimestampAfterMaxMs {
			v.badTimestamp = true
			if v.reject(r.Index) {
				v.explain("Timestamp %d of message with offset %d is out of range. "+
					"The timestamp should be within [%d, %d]",
					ts, r.OffsetDelta, v.now-v.cfg.TimestampBeforeMaxMs,
					v.now+v.cfg.TimestampAfterMaxMs)
			}
		}
	case v.header.LogAppendTime():
		v.badTimestamp = true
		if v.reject(r.Index) {
			v.explainTimestampType(r)
		}
	}
	v.maxTimestamp = max(v.maxTimestamp, ts)
	return nil
}

// reject counts an invalid record and reports whether the response will list it.
func (v *batchValidator) reject(index int) bool {
	v.rejected++
	if v.rejected > maxRecordErrors {
		return false
	}
	v.errs = append(v.errs, RecordError{BatchIndex: int32(index)})
	return true
}

// explain sets the message of the last rejected record.
func (v *batchValidator) explain(format string, args ...any) {
	v.errs[len(v.errs)-1].Message = fmt.Sprintf(format, args...)
}

// explainTimestampType quotes the last rejected record in Kafka's format. For a compressed batch
// that needs no recompression, Kafka prints a PartialDefaultRecord, in which null has size -1.
func (v *batchValidator) explainTimestampType(r protocol.RecordInfo) {
	name := "DefaultRecord"
	nullSize := int32(0)
	if codec, _ := v.codec(); codec == v.header.Codec() && codec != protocol.CodecNone {
		name = "PartialDefaultRecord"
		nullSize = -1
	}
	v.explain("Invalid timestamp type in message "+
		"%s(offset=%d, timestamp=%d, key=%d bytes, value=%d bytes)."+
		" Producer should not set timestamp type to LogAppendTime.",
		name, r.OffsetDelta, v.header.Timestamp(r.TimestampDelta),
		max(r.KeySize, nullSize), max(r.ValueSize, nullSize))
}

func (v *batchValidator) recordErrors() error {
	if v.badTimestamp {
		return &RecordErrors{
			kerr.InvalidTimestamp,
			"One or more records have been rejected due to invalid timestamp", v.errs,
		}
	}
	shown := make([]string, 0, shownErrors)
	for _, e := range v.errs[:min(len(v.errs), shownErrors)] {
		shown = append(shown, e.String())
	}
	message := fmt.Sprintf(
		"One or more records have been rejected due to %d record errors in total,"+
			" and only showing the first three errors at most: [%s]", v.rejected,
		strings.Join(shown, ", "))
	return &RecordErrors{kerr.InvalidRecord, message, v.errs}
}

// convert recompresses the batch with the topic's codec if necessary, and checks the resulting
// size.
func (v *batchValidator) convert(b protocol.Batch, scratch *[]byte) (protocol.Batch, error) {
	codec, level := v.codec()
	switch {
	case codec != v.header.Codec():
		rebuilt, err := b.Rebuild((*scratch)[:0], codec, level, recordLimit(v.cfg),
			int(v.cfg.MaxMessageBytes))
		if err != nil {
			return b, batchError(err)
		}
		*scratch = rebuilt
		b = rebuilt
	case v.wrongDeltas && codec != protocol.CodecNone:
		// Kafka tries to rebuild such a batch and fails. It stores an uncompressed one unchanged.
		return b, fmt.Errorf("offset deltas are not consecutive: %w", kerr.InvalidRecord)
	}
	return b, checkSegmentBytes(b, v.cfg)
}

// codec returns the codec and compression level to store the batch with.
func (v *batchValidator) codec() (protocol.Codec, int) {
	codec, known := protocol.ParseCodec(v.cfg.CompressionType)
	if !known { // "producer"
		return v.header.Codec(), 0
	}
	switch codec {
	case protocol.CodecGzip:
		return codec, v.cfg.CompressionGzipLevel
	case protocol.CodecLZ4:
		return codec, v.cfg.CompressionLZ4Level
	case protocol.CodecZstd:
		return codec, v.cfg.CompressionZstdLevel
	}
	return codec, 0
}

// checkSegmentBytes rejects a batch that is larger than a segment.
func checkSegmentBytes(b protocol.Batch, cfg *config.Topic) error {
	if cfg.SegmentBytes > 0 && len(b) > int(cfg.SegmentBytes) {
		return fmt.Errorf("batch of %d bytes exceeds the segment size of %d: %w",
			len(b), cfg.SegmentBytes, kerr.RecordListTooLarge)
	}
	return nil
}

package coordinator

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/protocol"
)

// maxRecordBytes limits the size of one record during a load. It is far above the configured limit
// of any internal topic.
const maxRecordBytes = 256 << 20

// encode returns b as a record batch. As in Kafka's coordinators, the base sequence is 0 (-1 for a
// marker), and only transactional batches have a producer.
func (b *Batch) encode(codec protocol.Codec, now time.Time) (protocol.Batch, error) {
	if b.Control {
		return controlmarkers.Encode(b.Marker, b.ProducerID, b.ProducerEpoch, now.UnixMilli()), nil
	}
	spec := protocol.BatchSpec{
		Codec:         codec,
		LeaderEpoch:   -1,
		BaseTimestamp: now.UnixMilli(),
		ProducerID:    -1,
		ProducerEpoch: -1,
	}
	if b.Transactional {
		spec.Transactional = true
		spec.ProducerID = b.ProducerID
		spec.ProducerEpoch = b.ProducerEpoch
	}
	records := make([]protocol.Record, len(b.Records))
	for i, r := range b.Records {
		records[i] = protocol.Record{Key: r.Key, Value: r.Value}
	}
	return protocol.AppendBatch(nil, spec, records)
}

// replay applies b to m. last is the offset of b's last record.
func (b *Batch) replay(m Machine, last int64, now time.Time) error {
	r := Record{
		Timestamp: now.UnixMilli(), ProducerID: -1, ProducerEpoch: -1,
		Transactional: b.Transactional,
	}
	if b.Transactional || b.Control {
		r.ProducerID = b.ProducerID
		r.ProducerEpoch = b.ProducerEpoch
	}
	if b.Control {
		r.IsMarker = true
		r.Marker = b.Marker
		return m.Replay(last, r)
	}
	first := last - int64(len(b.Records)) + 1
	for i := range b.Records {
		r.Key = b.Records[i].Key
		r.Value = b.Records[i].Value
		if err := m.Replay(first+int64(i), r); err != nil {
			return err
		}
	}
	return nil
}

// ReplayBatch applies a batch read from the log to m.
func ReplayBatch(m Machine, b protocol.Batch) error {
	h := b.Header()
	r := Record{ProducerID: -1, ProducerEpoch: -1, Transactional: h.Transactional() && !h.Control()}
	if h.Transactional() || h.Control() {
		r.ProducerID = h.ProducerID
		r.ProducerEpoch = h.ProducerEpoch
	}
	records := b.Records(maxRecordBytes)
	defer records.Close()
	for records.Next() {
		rec := records.Record()
		r.Timestamp = h.Timestamp(rec.TimestampDelta)
		r.Key = rec.Key
		r.Value = rec.Value
		if h.Control() {
			marker, ok, err := controlmarkers.DecodeRecord(rec.Key, rec.Value)
			if err != nil {
				return fmt.Errorf("offset %d: %w", h.BaseOffset+int64(rec.OffsetDelta), err)
			}
			if !ok {
				continue // not a transaction marker
			}
			r.Key = nil
			r.Value = nil
			r.IsMarker = true
			r.Marker = marker
		}
		if err := m.Replay(h.BaseOffset+int64(rec.OffsetDelta), r); err != nil {
			return fmt.Errorf("offset %d: %w", h.BaseOffset+int64(rec.OffsetDelta), err)
		}
	}
	return records.Err()
}

// appendError translates the error of a failed append into the one that Kafka returns to clients.
// The result wraps the cause.
func appendError(err error) error {
	for _, t := range appendErrors {
		for _, cause := range t.causes {
			if errors.Is(err, cause) {
				return fmt.Errorf("%w: %w", t.translated, err)
			}
		}
	}
	return err
}

var appendErrors = []struct {
	translated *kerr.Error
	causes     []*kerr.Error
}{
	{kerr.CoordinatorNotAvailable, []*kerr.Error{
		kerr.UnknownTopicOrPartition, kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend,
		kerr.RequestTimedOut,
	}},
	{kerr.NotCoordinator, []*kerr.Error{
		kerr.NotLeaderForPartition, kerr.FencedLeaderEpoch, kerr.KafkaStorageError,
	}},
	{kerr.UnknownServerError, []*kerr.Error{kerr.MessageTooLarge, kerr.RecordListTooLarge}},
}

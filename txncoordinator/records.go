package txncoordinator

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The versions of a record. Values have tagged fields from version 1 on.
const (
	keyVersion      = 0
	maxValueVersion = 1
)

// lastEpochTag is the tag of lastProducerEpoch, an Oncelog extension. Kafka uses tags 0 to 3.
const lastEpochTag = 100

// maxIDLen is the length in bytes of the longest transactional id that fits in a key.
const maxIDLen = math.MaxInt16

// errRecord indicates a malformed record in __transaction_state.
var errRecord = errors.New("invalid transaction record")

// encodeKey returns the record key of a transactional id.
func encodeKey(id string) []byte {
	k := kmsg.TxnMetadataKey{Version: keyVersion, TransactionalID: id}
	return k.AppendTo(make([]byte, 0, 4+len(id)))
}

// decodeKey reads a key. It reports false for a key to be skipped: one of another version, or one
// whose id has overflowed its length field, which existing logs may hold.
func decodeKey(b []byte) (id string, ok bool, err error) {
	if len(b) < 2 {
		return "", false, fmt.Errorf("key of %d bytes: %w", len(b), errRecord)
	}
	if binary.BigEndian.Uint16(b) != keyVersion || len(b) > 4+maxIDLen {
		return "", false, nil
	}
	var k kmsg.TxnMetadataKey
	if err := k.ReadFrom(b); err != nil {
		return "", false, fmt.Errorf("key: %w: %w", errRecord, err)
	}
	return k.TransactionalID, true, nil
}

// encodeValue returns the record value of m for the given level of transaction.version.
func encodeValue(m *metadata, level int16) []byte {
	v := kmsg.NewTxnMetadataValue()
	v.Version = min(level, maxValueVersion)
	v.ProducerID = m.producerID
	v.ProducerEpoch = m.epoch
	v.TimeoutMillis = m.timeoutMillis
	v.State = m.state
	if m.state != Empty {
		v.Topics = make([]kmsg.TxnMetadataValueTopic, len(m.partitions))
		for i, t := range m.partitions {
			v.Topics[i].Topic = t.Name
			v.Topics[i].Partitions = t.Partitions
		}
	}
	v.LastUpdateTimestamp = m.updateMillis
	v.StartTimestamp = m.startMillis
	v.PreviousProducerID = m.previousProducerID
	v.NextProducerID = m.nextProducerID
	v.ClientTransactionVersion = m.clientVersion
	if v.Version > 0 && m.lastEpoch != noEpoch {
		v.UnknownTags.Set(lastEpochTag, binary.BigEndian.AppendUint16(nil, uint16(m.lastEpoch)))
	}
	return v.AppendTo(make([]byte, 0, 128))
}

// decodeValue reads a value of version 0 or 1.
func decodeValue(b []byte) (metadata, error) {
	if len(b) < 2 {
		return metadata{}, fmt.Errorf("value of %d bytes: %w", len(b), errRecord)
	}
	if version := int16(binary.BigEndian.Uint16(b)); version < 0 || version > maxValueVersion {
		return metadata{}, fmt.Errorf("value version %d: %w", version, errRecord)
	}
	var v kmsg.TxnMetadataValue
	if err := v.ReadFrom(b); err != nil {
		return metadata{}, fmt.Errorf("value: %w: %w", errRecord, err)
	}
	if v.State < Empty || v.State > CompleteAbort {
		return metadata{}, fmt.Errorf("state %d: %w", int8(v.State), errRecord)
	}
	m := metadata{
		producerID:         v.ProducerID,
		previousProducerID: v.PreviousProducerID,
		nextProducerID:     v.NextProducerID,
		epoch:              v.ProducerEpoch,
		lastEpoch:          noEpoch,
		timeoutMillis:      v.TimeoutMillis,
		state:              v.State,
		partitions:         decodePartitions(v.Topics),
		updateMillis:       v.LastUpdateTimestamp,
		startMillis:        v.StartTimestamp,
		clientVersion:      v.ClientTransactionVersion,
	}
	var err error
	if v.UnknownTags.Len() > 0 {
		v.UnknownTags.Each(func(tag uint32, b []byte) {
			switch {
			case tag != lastEpochTag:
			case len(b) != 2:
				err = fmt.Errorf("tag %d of %d bytes: %w", tag, len(b), errRecord)
			default:
				m.lastEpoch = int16(binary.BigEndian.Uint16(b))
			}
		})
	}
	return m, err
}

// decodePartitions converts the topics of a record to a set. Kafka writes them unsorted.
func decodePartitions(topics []kmsg.TxnMetadataValueTopic) Partitions {
	if len(topics) == 0 {
		return nil
	}
	p := make(Partitions, 0, len(topics))
	for _, t := range topics {
		if len(t.Partitions) > 0 {
			slices.Sort(t.Partitions)
			p = append(p, Topic{t.Topic, slices.Compact(t.Partitions)})
		}
	}
	if len(p) > 1 {
		slices.SortFunc(p, func(a, b Topic) int { return byName(a, b.Name) })
	}
	merged := p[:0]
	for _, t := range p {
		if n := len(merged); n > 0 && merged[n-1].Name == t.Name {
			merged[n-1].Partitions = append(merged[n-1].Partitions, t.Partitions...)
			slices.Sort(merged[n-1].Partitions)
			merged[n-1].Partitions = slices.Compact(merged[n-1].Partitions)
			continue
		}
		merged = append(merged, t)
	}
	return merged
}

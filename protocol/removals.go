package protocol

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// removalsTag is the tagged field that Oncelog adds to a partition of a follower's Fetch response.
// Kafka and earlier releases skip it.
//
//	response tag 100: Removals.Horizon and Removals.Version, two int64s
const removalsTag = 100

// RemovalInProgress is the version of a log that was changing during the read.
const RemovalInProgress = -1

// Removals describes the tombstones and transaction markers that compaction has removed from a
// leader's log. It is zero if the log is not compacted or the leader does not report them.
type Removals struct {
	Horizon int64 // none was removed at or above this offset
	Version int64 // changes with every removal; comparable within one leader epoch
}

// AppendTag appends r as a tagged field.
func (r Removals) AppendTag(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, removalsTag, 16), uint64(r.Horizon))
	return binary.BigEndian.AppendUint64(dst, uint64(r.Version))
}

// RemovalsOf returns the field that AppendTag added to a partition's response, or zero.
func RemovalsOf(p *kmsg.FetchResponseTopicPartition) Removals {
	b := tagBytes(&p.UnknownTags, removalsTag)
	if len(b) < 16 {
		return Removals{}
	}
	return Removals{int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint64(b[8:]))}
}

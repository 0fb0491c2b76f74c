package protocol

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// gapTag is the tagged field that Oncelog adds to a diverging epoch in a follower's Fetch response.
// Kafka and earlier releases skip it.
//
//	response tag 101: how many offsets before the fetch offset the leader has compacted, an int64
//
// A negative number counts the offsets before the end of the diverging epoch instead.
const gapTag = 101

// AppendGapTag appends the length of a gap as a tagged field.
func AppendGapTag(dst []byte, offsets int64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, gapTag, 8), uint64(offsets))
}

// GapOf returns the length that AppendGapTag added to a partition's response, or 0.
func GapOf(p *kmsg.FetchResponseTopicPartition) int64 {
	b := tagBytes(&p.UnknownTags, gapTag)
	if len(b) < 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b))
}

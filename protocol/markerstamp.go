package protocol

import (
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// markerStampTag is the tagged field that Oncelog adds to a WriteTxnMarkers request and to each of
// its topics. Kafka skips it.
const markerStampTag = 100

// topicIDTag is the tagged field of [PutTopicID].
const topicIDTag = 101

const markerStampLen = 24

// A MarkerStamp identifies a WriteTxnMarkers request from another node's transaction coordinator.
//
//	request tag 100: node int32 | brokerEpoch int64 | generation int64 | waitMillis int32
//	topic tag 100:   the expected leader epoch of each partition, an int32 each
type MarkerStamp struct {
	Node        int32
	BrokerEpoch int64
	// Generation counts the sender's requests to this receiver that ended without a response.
	Generation int64
	// Wait bounds the receiver's wait for the markers to commit.
	Wait time.Duration
}

// Put adds s to req.
func (s MarkerStamp) Put(req *kmsg.WriteTxnMarkersRequest) {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, markerStampLen), uint32(s.Node))
	b = binary.BigEndian.AppendUint64(b, uint64(s.BrokerEpoch))
	b = binary.BigEndian.AppendUint64(b, uint64(s.Generation))
	b = binary.BigEndian.AppendUint32(b, uint32(s.Wait.Milliseconds()))
	req.UnknownTags.Set(markerStampTag, b)
}

// MarkerStampOf returns the stamp of req, and reports whether it has one.
func MarkerStampOf(req *kmsg.WriteTxnMarkersRequest) (MarkerStamp, bool) {
	b := tagBytes(&req.UnknownTags, markerStampTag)
	if len(b) < markerStampLen {
		return MarkerStamp{}, false
	}
	return MarkerStamp{
		Node:        int32(binary.BigEndian.Uint32(b)),
		BrokerEpoch: int64(binary.BigEndian.Uint64(b[4:])),
		Generation:  int64(binary.BigEndian.Uint64(b[12:])),
		Wait:        time.Duration(binary.BigEndian.Uint32(b[20:])) * time.Millisecond,
	}, true
}

// PutMarkerEpochs adds to t the leader epoch at which each of its partitions must be written.
func PutMarkerEpochs(
	t *kmsg.WriteTxnMarkersRequestMarkerTopic, epoch func(topic string, partition int32) int32,
) {
	b := make([]byte, 0, 4*len(t.Partitions))
	for _, p := range t.Partitions {
		b = binary.BigEndian.AppendUint32(b, uint32(epoch(t.Topic, p)))
	}
	t.UnknownTags.Set(markerStampTag, b)
}

// MarkerEpochs holds the leader epochs that one topic of a WriteTxnMarkers request expects.
type MarkerEpochs []byte

// MarkerEpochsOf returns the epochs of t. They are empty unless the request is stamped.
func MarkerEpochsOf(t *kmsg.WriteTxnMarkersRequestMarkerTopic) MarkerEpochs {
	return tagBytes(&t.UnknownTags, markerStampTag)
}

// At returns the epoch for the topic's i'th partition, or -1 for any.
func (e MarkerEpochs) At(i int) int32 {
	if len(e) < 4*(i+1) {
		return -1
	}
	return int32(binary.BigEndian.Uint32(e[4*i:]))
}

// PutTopicID adds a topic id to the tags of a request between nodes that identifies the topic only
// by name, such as WriteTxnMarkers or AddPartitionsToTxn. If the topic was recreated, the name may
// mean different topics on the two nodes.
func PutTopicID(tags *kmsg.Tags, id [16]byte) { tags.Set(topicIDTag, id[:]) }

// TopicIDOf returns the id that PutTopicID has added, and reports whether there is one.
func TopicIDOf(tags *kmsg.Tags) (id [16]byte, ok bool) {
	if b := tagBytes(tags, topicIDTag); len(b) == len(id) {
		return [16]byte(b), true
	}
	return id, false
}

func tagBytes(tags *kmsg.Tags, want uint32) (value []byte) {
	tags.Each(func(tag uint32, b []byte) {
		if tag == want {
			value = b
		}
	})
	return value
}

func hasTag(tags *kmsg.Tags, want uint32) (has bool) {
	tags.Each(func(tag uint32, _ []byte) { has = has || tag == want })
	return has
}

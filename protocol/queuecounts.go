package protocol

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// queueTag is the tagged field that Oncelog adds to a ShareAcknowledge request and to the
// partitions of its response. Kafka skips it, and rejects the request for its session epoch of 0.
const queueTag = 100

const queueCountsLen = 7 * 8

// QueueCounts describes the records of a share partition as its leader sees them. The five counts
// add up to End - Start. They count offsets, so they include markers and compacted records.
//
//	request tag 100:            empty
//	response partition tag 100: the fields in order, an int64 each
type QueueCounts struct {
	Start int64 // the first offset that is not done
	End   int64 // the high watermark, or the last stable offset for read_committed

	Waiting int64 // not delivered yet
	Locked  int64 // acquired by a member
	Retried int64 // released or timed out, and waiting for another delivery
	Dying   int64 // being written to the dead-letter queue
	Done    int64 // accepted or archived
}

// AskQueueCounts turns req into a query for the counts of its partitions. The query needs no member
// and no session, and acknowledges nothing.
func AskQueueCounts(req *kmsg.ShareAcknowledgeRequest) { req.UnknownTags.Set(queueTag, []byte{}) }

// AsksQueueCounts reports whether req has passed through AskQueueCounts.
func AsksQueueCounts(req *kmsg.ShareAcknowledgeRequest) bool {
	return hasTag(&req.UnknownTags, queueTag)
}

func (c *QueueCounts) fields() []*int64 {
	return []*int64{&c.Start, &c.End, &c.Waiting, &c.Locked, &c.Retried, &c.Dying, &c.Done}
}

// Put adds c to p.
func (c QueueCounts) Put(p *kmsg.ShareAcknowledgeResponseTopicPartition) {
	b := make([]byte, 0, queueCountsLen)
	for _, field := range c.fields() {
		b = binary.BigEndian.AppendUint64(b, uint64(*field))
	}
	p.UnknownTags.Set(queueTag, b)
}

// QueueCountsOf returns the counts of p, and reports whether it has them.
func QueueCountsOf(p *kmsg.ShareAcknowledgeResponseTopicPartition) (c QueueCounts, ok bool) {
	b := tagBytes(&p.UnknownTags, queueTag)
	if len(b) < queueCountsLen {
		return c, false
	}
	for i, field := range c.fields() {
		*field = int64(binary.BigEndian.Uint64(b[8*i:]))
	}
	return c, true
}

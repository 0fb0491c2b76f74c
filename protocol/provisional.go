package protocol

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// provisionalTag is a tagged field of one transaction in AddPartitionsToTxn between brokers. Kafka
// and earlier releases skip it. Package txncoordinator explains provisional adds.
//
//	request tag 100:  empty; the sender accepts a provisional add
//	response tag 100: the coordinator epoch, int32; the add is provisional
const provisionalTag = 100

// AcceptProvisional lets the coordinator add the partitions of t provisionally.
func AcceptProvisional(t *kmsg.AddPartitionsToTxnRequestTransaction) {
	t.UnknownTags.Set(provisionalTag, nil)
}

// AcceptsProvisional reports whether AcceptProvisional was called on t.
func AcceptsProvisional(t *kmsg.AddPartitionsToTxnRequestTransaction) bool {
	return hasTag(&t.UnknownTags, provisionalTag)
}

// PutProvisional marks the result of an add as provisional.
func PutProvisional(t *kmsg.AddPartitionsToTxnResponseTransaction, coordinatorEpoch int32) {
	t.UnknownTags.Set(provisionalTag, binary.BigEndian.AppendUint32(nil, uint32(coordinatorEpoch)))
}

// ProvisionalOf returns the epoch that PutProvisional has added, and reports whether there is one.
func ProvisionalOf(t *kmsg.AddPartitionsToTxnResponseTransaction) (epoch int32, ok bool) {
	if b := tagBytes(&t.UnknownTags, provisionalTag); len(b) == 4 {
		return int32(binary.BigEndian.Uint32(b)), true
	}
	return 0, false
}

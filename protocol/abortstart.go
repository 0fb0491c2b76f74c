package protocol

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// abortStartTag is the tagged field that Oncelog adds to an operator's EndTxn. Kafka skips it.
//
//	request tag 100: the start of the transaction in Unix milliseconds, an int64
const abortStartTag = 100

// PutAbortStart restricts the abort req to the transaction that began at startMillis, and makes it
// fence the producer. Before KIP-890 all transactions of a producer have the same epoch, so only
// the start distinguishes them.
func PutAbortStart(req *kmsg.EndTxnRequest, startMillis int64) {
	req.UnknownTags.Set(abortStartTag, binary.BigEndian.AppendUint64(nil, uint64(startMillis)))
}

// AbortStartOf returns the start that PutAbortStart set, and reports whether req is such an abort.
func AbortStartOf(req *kmsg.EndTxnRequest) (startMillis int64, ok bool) {
	b := tagBytes(&req.UnknownTags, abortStartTag)
	if len(b) < 8 || req.Commit {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(b)), true
}

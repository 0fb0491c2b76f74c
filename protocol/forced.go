package protocol

import "github.com/twmb/franz-go/pkg/kmsg"

// forcedTag is the tagged field that Oncelog adds to an UnregisterBroker. Kafka skips it.
//
//	request tag 100: the byte 1
const forcedTag = 100

// PutForced makes req give up the partitions of which its broker has the only complete copy.
func PutForced(req *kmsg.UnregisterBrokerRequest) { req.UnknownTags.Set(forcedTag, []byte{1}) }

// IsForced reports whether PutForced was called on req.
func IsForced(req *kmsg.UnregisterBrokerRequest) bool {
	return len(tagBytes(&req.UnknownTags, forcedTag)) > 0
}

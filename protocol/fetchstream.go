package protocol

import "github.com/twmb/franz-go/pkg/kmsg"

// A follower's Fetch with streamTag asks to turn its connection into a replication stream. Kafka
// and earlier releases skip the tag and answer as usual. Both directions of a stream carry Fetch
// messages of that version, but they no longer pair up, and some fields have another meaning:
//
//	request   MaxBytes        the window: the bytes of records that may be unconsumed
//	          MinBytes        the bytes that the follower has consumed since its last request
//	          MaxWaitMillis   if positive, asks for a response at once, as a sign of life
//	          a partition     subscribes at its offset; with StreamAck, acknowledges that offset
//	          a forgotten one ends its subscription
//	response  correlation id  that of the last request before the leader has read the records
//	          SessionID       StreamSession
//	          a partition     continues its subscription; an error or a divergence ends it
//	          its LastStableOffset  the offset at which the leader will continue
const streamTag = 100

const (
	// StreamSession is the session id of each response in a replication stream.
	StreamSession = -1
	// StreamAck is the PartitionMaxBytes of an acknowledgement in a replication stream.
	StreamAck = -1
)

// PutStream makes req ask for a replication stream.
func PutStream(req *kmsg.FetchRequest) { req.UnknownTags.Set(streamTag, []byte{1}) }

// AsksForStream reports whether PutStream was called on req.
func AsksForStream(req *kmsg.FetchRequest) bool {
	return len(tagBytes(&req.UnknownTags, streamTag)) > 0
}

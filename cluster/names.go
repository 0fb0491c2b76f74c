package cluster

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol"
)

// Reserved topic names.
const (
	ConsumerOffsets  = "__consumer_offsets"
	TransactionState = "__transaction_state"
	ShareGroupState  = "__share_group_state"
	clusterMetadata  = "__cluster_metadata" // never created; Kafka forbids the name
)

// IsInternal reports whether name is that of an internal topic. Metadata responses flag these
// topics, and clients cannot produce to them.
func IsInternal(name string) bool {
	return name == ConsumerOffsets || name == TransactionState || name == ShareGroupState
}

// CheckTopicName validates a topic name. The error has Kafka's message and wraps
// INVALID_TOPIC_EXCEPTION.
func CheckTopicName(name string) error {
	if err := protocol.CheckTopicName(name); err != nil {
		return reject(kerr.InvalidTopicException, "%s", err.Error())
	}
	return nil
}

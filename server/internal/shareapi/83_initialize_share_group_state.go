package shareapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/sharecoordinator"
)

// InitializeShareGroupState serves API 83, version 0. It replaces the state of a share partition
// with an empty one. A lower state epoch gets FENCED_STATE_EPOCH.
//
// Where we differ: a request at the stored state epoch is taken for a retry and changes nothing.
// Kafka erases the state again.
func (h *Handler) InitializeShareGroupState(
	_ *network.Request, req *kmsg.InitializeShareGroupStateRequest,
) network.Pending {
	calls := h.calls(sharecoordinator.OpInitialize, req.GroupID)
	for _, t := range req.Topics {
		calls.topic(t.TopicID, len(t.Partitions))
		for _, p := range t.Partitions {
			calls.add(p.Partition,
				sharecoordinator.State{StateEpoch: p.StateEpoch, StartOffset: p.StartOffset})
		}
	}
	resp := req.ResponseKind().(*kmsg.InitializeShareGroupStateResponse)
	return calls.respond(resp, func(t stateTopic) {
		topic := kmsg.InitializeShareGroupStateResponseTopic{TopicID: t.id}
		for _, p := range t.partitions {
			result := kmsg.InitializeShareGroupStateResponseTopicPartition{
				Partition: p.index, ErrorCode: p.code, ErrorMessage: p.message,
			}
			topic.Partitions = append(topic.Partitions, result)
		}
		resp.Topics = append(resp.Topics, topic)
	})
}

package shareapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/sharecoordinator"
)

// DeleteShareGroupState serves API 86, version 0. A partition without state is no error.
func (h *Handler) DeleteShareGroupState(
	_ *network.Request, req *kmsg.DeleteShareGroupStateRequest,
) network.Pending {
	calls := h.calls(sharecoordinator.OpDelete, req.GroupID)
	for _, t := range req.Topics {
		calls.topic(t.TopicID, len(t.Partitions))
		for _, p := range t.Partitions {
			calls.add(p.Partition, sharecoordinator.State{})
		}
	}
	resp := req.ResponseKind().(*kmsg.DeleteShareGroupStateResponse)
	return calls.respond(resp, func(t stateTopic) {
		topic := kmsg.DeleteShareGroupStateResponseTopic{TopicID: t.id}
		for _, p := range t.partitions {
			result := kmsg.DeleteShareGroupStateResponseTopicPartition{
				Partition: p.index, ErrorCode: p.code, ErrorMessage: p.message,
			}
			topic.Partitions = append(topic.Partitions, result)
		}
		resp.Topics = append(resp.Topics, topic)
	})
}

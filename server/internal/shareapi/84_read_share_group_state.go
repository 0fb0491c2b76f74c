package shareapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/sharecoordinator"
)

// ReadShareGroupState serves API 84, version 0. It stores the leader epoch and returns the state. A
// lower leader epoch gets FENCED_LEADER_EPOCH, and a partition without state INVALID_REQUEST.
func (h *Handler) ReadShareGroupState(
	_ *network.Request, req *kmsg.ReadShareGroupStateRequest,
) network.Pending {
	calls := h.calls(sharecoordinator.OpRead, req.GroupID)
	for _, t := range req.Topics {
		calls.topic(t.TopicID, len(t.Partitions))
		for _, p := range t.Partitions {
			calls.add(p.Partition, sharecoordinator.State{LeaderEpoch: p.LeaderEpoch})
		}
	}
	resp := req.ResponseKind().(*kmsg.ReadShareGroupStateResponse)
	return calls.respond(resp, func(t stateTopic) {
		topic := kmsg.ReadShareGroupStateResponseTopic{TopicID: t.id}
		for _, p := range t.partitions {
			result := kmsg.ReadShareGroupStateResponseTopicPartition{
				Partition: p.index, ErrorCode: p.code, ErrorMessage: p.message,
				StateEpoch: p.StateEpoch, StartOffset: p.StartOffset,
			}
			for _, b := range p.Batches {
				result.StateBatches = append(result.StateBatches,
					kmsg.ReadShareGroupStateResponseTopicPartitionStateBatch{
						FirstOffset: b.First, LastOffset: b.Last,
						DeliveryState: b.State, DeliveryCount: b.Count,
					})
			}
			topic.Partitions = append(topic.Partitions, result)
		}
		resp.Topics = append(resp.Topics, topic)
	})
}

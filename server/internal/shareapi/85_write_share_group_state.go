package shareapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/sharecoordinator"
)

// WriteShareGroupState serves API 85, versions 0 and 1. It merges batches into the state. The start
// offset never falls, and the stored leader epoch stays.
//
// Version notes: v1 adds the count of finished records.
func (h *Handler) WriteShareGroupState(
	_ *network.Request, req *kmsg.WriteShareGroupStateRequest,
) network.Pending {
	calls := h.calls(sharecoordinator.OpWrite, req.GroupID)
	for _, t := range req.Topics {
		calls.topic(t.TopicID, len(t.Partitions))
		for _, p := range t.Partitions {
			s := sharecoordinator.State{
				StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch,
				StartOffset: p.StartOffset, CompleteCount: p.DeliveryCompleteCount,
			}
			for _, b := range p.StateBatches {
				s.Batches = append(s.Batches, sharecoordinator.StateBatch{
					First: b.FirstOffset, Last: b.LastOffset,
					State: b.DeliveryState, Count: b.DeliveryCount,
				})
			}
			calls.add(p.Partition, s)
		}
	}
	resp := req.ResponseKind().(*kmsg.WriteShareGroupStateResponse)
	return calls.respond(resp, func(t stateTopic) {
		topic := kmsg.WriteShareGroupStateResponseTopic{TopicID: t.id}
		for _, p := range t.partitions {
			result := kmsg.WriteShareGroupStateResponseTopicPartition{
				Partition: p.index, ErrorCode: p.code, ErrorMessage: p.message,
			}
			topic.Partitions = append(topic.Partitions, result)
		}
		resp.Topics = append(resp.Topics, topic)
	})
}

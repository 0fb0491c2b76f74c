package shareapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/sharecoordinator"
)

// ReadShareGroupStateSummary serves API 87, versions 0 and 1. It ignores the request's leader
// epoch. A partition without state has the start offset -1.
//
// Version notes: v1 adds the count of finished records.
func (h *Handler) ReadShareGroupStateSummary(
	_ *network.Request, req *kmsg.ReadShareGroupStateSummaryRequest,
) network.Pending {
	calls := h.calls(sharecoordinator.OpSummary, req.GroupID)
	for _, t := range req.Topics {
		calls.topic(t.TopicID, len(t.Partitions))
		for _, p := range t.Partitions {
			calls.add(p.Partition, sharecoordinator.State{})
		}
	}
	resp := req.ResponseKind().(*kmsg.ReadShareGroupStateSummaryResponse)
	return calls.respond(resp, func(t stateTopic) {
		topic := kmsg.ReadShareGroupStateSummaryResponseTopic{TopicID: t.id}
		for _, p := range t.partitions {
			result := kmsg.ReadShareGroupStateSummaryResponseTopicPartition{
				Partition: p.index, ErrorCode: p.code, ErrorMessage: p.message,
				StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch,
				StartOffset: p.StartOffset, DeliveryCompleteCount: p.CompleteCount,
			}
			topic.Partitions = append(topic.Partitions, result)
		}
		resp.Topics = append(resp.Topics, topic)
	})
}

package server

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/server/internal/handler"
)

// OffsetForLeaderEpoch (23), versions 2 to 4.
//
// Behavior
//   - The leader returns the end offset of an epoch: the first offset of the next epoch, or the log
//     end for the current one. An unknown epoch gets epoch -1 and offset -1.
//   - If the requested epoch has no records, the result is for an earlier epoch.
//   - In a cluster, a later epoch than the leader's gets UNKNOWN_LEADER_EPOCH unless the controller
//     confirms the leader. Kafka's deposed leader makes the consumer reset its position.
//
// Version notes: v3 adds the replica ID, which is ignored. v4 is flexible.

func (h *replicaHandler) handleOffsetForLeaderEpoch(
	r *network.Request, req *kmsg.OffsetForLeaderEpochRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	leads := h.LeadershipCheck(r)
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.NewOffsetForLeaderEpochResponseTopic()
		rt.Topic = t.Topic
		for j := range t.Partitions {
			p := &t.Partitions[j]
			result := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			result.Partition, result.LeaderEpoch, result.EndOffset = p.Partition, -1, -1
			if replica := h.replicas.Get(t.Topic, p.Partition); replica == nil {
				result.ErrorCode = handler.ErrorCode(h.NoReplicaError(t.Topic, p.Partition))
			} else if end, err := replica.EndOffsetForEpoch(p.CurrentLeaderEpoch,
				p.LeaderEpoch); err != nil {
				result.ErrorCode = h.CodeOf(err, "topic", t.Topic, "partition", p.Partition)
			} else if epoch := replica.Offsets().LeaderEpoch; h.Barrier != nil &&
				p.LeaderEpoch > epoch && !leads(t.Topic, p.Partition, epoch) {
				result.ErrorCode = kerr.UnknownLeaderEpoch.Code
			} else {
				result.LeaderEpoch, result.EndOffset = end.Epoch, end.EndOffset
			}
			rt.Partitions = append(rt.Partitions, result)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return network.Respond(resp)
}

package dataapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/partition"
	"oncelog/server/internal/handler"
)

// OffsetForLeaderEpoch (23), versions 2 to 4.
//
// Behavior
//   - The leader returns the end offset of an epoch: the first offset of the next epoch, or the log
//     end for the current one. An unknown epoch gets epoch -1 and offset -1.
//   - If the requested epoch has no records, the result is for an earlier epoch.
//   - Only a leader that the controller confirms responds, because a wrong end offset moves the
//     consumer. Any other returns UNKNOWN_LEADER_EPOCH for a later epoch than its own.
//
// Version notes: v3 adds the replica ID, which is ignored. v4 is flexible.

func (h *Handler) OffsetForLeaderEpoch(
	r *network.Request, req *kmsg.OffsetForLeaderEpochRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	leads := h.LeadershipCheck(r)
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			result := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			result.Partition = p.Partition
			if end, err := h.endOfEpoch(t.Topic, p, leads); err != nil {
				result.ErrorCode = h.CodeOf(err, "topic", t.Topic, "partition", p.Partition)
			} else {
				result.LeaderEpoch = end.Epoch
				result.EndOffset = end.EndOffset
			}
			rt.Partitions = append(rt.Partitions, result)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return network.Respond(resp)
}

func (h *Handler) endOfEpoch(
	topic string, p *kmsg.OffsetForLeaderEpochRequestTopicPartition,
	leads func(handler.Replica, int32) bool,
) (end partition.EpochEnd, err error) {
	replica := h.Replicas.Get(topic, p.Partition)
	if replica == nil {
		return end, h.NoReplicaError(topic, p.Partition)
	}
	epoch := replica.Offsets().LeaderEpoch
	end, err = replica.EndOffsetForEpoch(p.CurrentLeaderEpoch, p.LeaderEpoch)
	switch {
	case err != nil || leads(replica, epoch):
		return end, err
	case p.LeaderEpoch > epoch:
		return end, kerr.UnknownLeaderEpoch
	}
	return end, kerr.NotLeaderForPartition
}

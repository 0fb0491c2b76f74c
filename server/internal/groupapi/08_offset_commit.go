package groupapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// OffsetCommit (8), versions 2 to 10.
//
// Behavior
//   - Stores a group's offsets in one batch. The sender must be a member of the current generation,
//     or use generation -1 for an empty group, which is created if necessary.
//   - Unknown partitions fail individually (UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID) and come
//     first in the response. Oversized metadata also fails only its partition. A membership error
//     applies to all partitions.
//   - Offsets and epochs are stored unchanged, even if negative.
//
// Version notes: v2 to v4 have a retention time. v6 adds the leader epoch, v7 the instance ID, v8
// flexible encoding, v9 GROUP_ID_NOT_FOUND (previously ILLEGAL_GENERATION), and v10 topic IDs.

func (h *Handler) OffsetCommit(
	r *network.Request, req *kmsg.OffsetCommitRequest,
) network.Pending {
	merge := filterCommit[kmsg.OffsetCommitResponseTopic](
		h.Node, r, req.Version >= 10, &req.Topics,
		func(p kmsg.OffsetCommitRequestTopicPartition) int32 { return p.Partition })
	if len(req.Topics) == 0 {
		return network.Respond(&kmsg.OffsetCommitResponse{Version: req.Version, Topics: merge(nil)})
	}
	finish := func(resp *kmsg.OffsetCommitResponse, err error) kmsg.Response {
		if err != nil {
			resp = handler.ErrorResponse(req, h.CodeOf(err)).(*kmsg.OffsetCommitResponse)
		}
		resp.Topics = merge(resp.Topics)
		return resp
	}
	call := handler.Submit(h.groupShard, req.Group, groupcoordinator.SubmitOffsetCommit, req)
	return respondAfterWrite(h, call, finish)
}

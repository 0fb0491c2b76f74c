package groupapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// AlterShareGroupOffsets (91), version 0.
//
// Behavior
//   - Restarts partitions at the given offsets, which are not checked, and forgets the state of
//     their records. It creates a group that does not exist.
//   - A group with members gets NON_EMPTY_GROUP. An unknown topic or partition fails alone.
//
// Where we differ: the group epoch rises, so that the new state fences the leaders' old writes.

func (h *Handler) AlterShareGroupOffsets(
	_ *network.Request, req *kmsg.AlterShareGroupOffsetsRequest,
) network.Pending {
	finish := func(resp *kmsg.AlterShareGroupOffsetsResponse, err error) kmsg.Response {
		if resp == nil {
			resp = &kmsg.AlterShareGroupOffsetsResponse{}
			resp.ErrorCode, resp.ErrorMessage = h.shareError(err)
		}
		resp.Version = req.Version
		return resp
	}
	shard, err := h.shareGroupShard(req.GroupID)
	if err != nil || len(req.Topics) == 0 {
		return network.Respond(finish(nil, err))
	}
	return handler.Call[*kmsg.AlterShareGroupOffsetsResponse]{
		Op: groupcoordinator.SubmitAlterShareGroupOffsets(shard, req),
	}.Respond(finish)
}

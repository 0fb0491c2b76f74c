package groupapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// DeleteShareGroupOffsets (92), version 0.
//
// Behavior
//   - Deletes the state of topics. A later member starts them where the reset policy says.
//   - A group with members gets NON_EMPTY_GROUP. A topic that is unknown or has no state gets
//     UNKNOWN_TOPIC_OR_PARTITION.

func (h *Handler) DeleteShareGroupOffsets(
	_ *network.Request, req *kmsg.DeleteShareGroupOffsetsRequest,
) network.Pending {
	finish := func(resp *kmsg.DeleteShareGroupOffsetsResponse, err error) kmsg.Response {
		if resp == nil {
			resp = &kmsg.DeleteShareGroupOffsetsResponse{}
			resp.ErrorCode, resp.ErrorMessage = h.shareError(err)
		}
		resp.Version = req.Version
		return resp
	}
	shard, err := h.shareGroupShard(req.GroupID)
	if err != nil || len(req.Topics) == 0 {
		return network.Respond(finish(nil, err))
	}
	return handler.Call[*kmsg.DeleteShareGroupOffsetsResponse]{
		Op: groupcoordinator.SubmitDeleteShareGroupOffsets(shard, req),
	}.Respond(finish)
}

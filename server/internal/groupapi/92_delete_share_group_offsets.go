package groupapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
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
	type response = kmsg.DeleteShareGroupOffsetsResponse
	return changeShareOffsets(h, req, req.GroupID, len(req.Topics),
		groupcoordinator.SubmitDeleteShareGroupOffsets,
		func(code int16, message *string) *response {
			return &response{ErrorCode: code, ErrorMessage: message}
		})
}

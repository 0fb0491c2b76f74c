package groupapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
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
	type response = kmsg.AlterShareGroupOffsetsResponse
	return changeShareOffsets(h, req, req.GroupID, len(req.Topics),
		groupcoordinator.SubmitAlterShareGroupOffsets,
		func(code int16, message *string) *response {
			return &response{ErrorCode: code, ErrorMessage: message}
		})
}

package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// DescribeUserScramCredentials (50), version 0.
//
// Behavior
//   - Returns each user's mechanisms and iteration counts. A null or empty list selects all users.
//   - A user without credentials gets RESOURCE_NOT_FOUND, and a duplicate user one
//     DUPLICATE_RESOURCE.
//   - ErrorMessage is "" on success.
//   - Users are in request order, or sorted if all are selected. Kafka uses hash order.

func (h *Handler) DescribeUserSCRAMCredentials(
	_ *network.Request, req *kmsg.DescribeUserSCRAMCredentialsRequest,
) network.Pending {
	return network.Respond(h.Image().DescribeScramCredentials(req))
}

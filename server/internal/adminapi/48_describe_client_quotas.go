package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// DescribeClientQuotas (48), versions 0 and 1.
//
// Behavior
//   - Returns the quotas of entities that match every filter component. A component matches a user,
//     client ID or IP by exact name, as the default, or with any name. Strict excludes entities
//     with additional parts.
//   - A duplicate type, or an IP combined with another type, is INVALID_REQUEST. An unknown type is
//     UNSUPPORTED_VERSION.
//   - Entries is null after an error, and ErrorMessage is "" on success.
//   - Entities have a fixed order and quotas are sorted by name, where Kafka uses hash order.
//
// Version notes: v1 is flexible.

func (h *Handler) DescribeClientQuotas(
	_ *network.Request, req *kmsg.DescribeClientQuotasRequest,
) network.Pending {
	return network.Respond(h.Image().DescribeClientQuotas(req))
}

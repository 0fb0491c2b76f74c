package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// AlterClientQuotas (49), versions 0 and 1.
//
// Behavior
//   - Sets and removes quotas of users, client IDs, pairs of both, and IPs. A null name is the
//     default entity. Each entity succeeds or fails as a whole.
//   - Quotas must be finite and positive. Byte and connection rates must be integers.
//   - Removing an unset or unknown quota succeeds. An entity with duplicate keys is rejected.
//   - A duplicate entity gets one error result, although its first entry is applied.
//   - An IP may be a resolvable host name.
//   - Results are in request order, where Kafka uses hash order.

func (h *Handler) AlterClientQuotas(
	r *network.Request, req *kmsg.AlterClientQuotasRequest,
) network.Pending {
	return forward(h, r, h.Controller.AlterClientQuotas, req)
}

package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// UpdateFeatures (57), versions 0 to 2.
//
// Behavior
//   - Changes feature levels atomically. One invalid update fails the request with
//     INVALID_UPDATE_VERSION.
//   - A downgrade must be requested explicitly, and metadata.version cannot be downgraded.
//   - transaction.version takes effect immediately.
//   - The request's timeout is ignored.
//
// Version notes: v1 replaces the downgrade flag with upgrade types and adds ValidateOnly (KIP-584).
// v2 removes the per-feature results (KIP-1022).

func (h *Handler) UpdateFeatures(
	r *network.Request, req *kmsg.UpdateFeaturesRequest,
) network.Pending {
	return forward(h, r, h.Controller.UpdateFeatures, req)
}

package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// ExpireDelegationToken (40), versions 1 and 2.
//
// Behavior: the owner or a renewer sets the expiry to any time within the token's lifetime. A
// negative period removes the token. ACLs play no part.

func (h *Handler) ExpireDelegationToken(
	r *network.Request, req *kmsg.ExpireDelegationTokenRequest,
) network.Pending {
	return forward(h, r, h.tokens(r, h.Authorized).Expire, req)
}

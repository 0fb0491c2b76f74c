package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// RenewDelegationToken (39), versions 1 and 2.
//
// Behavior: the owner or a renewer sets the expiry to at most delegation.token.expiry.time.ms from
// now, within the token's lifetime. ACLs play no part.

func (h *Handler) RenewDelegationToken(
	r *network.Request, req *kmsg.RenewDelegationTokenRequest,
) network.Pending {
	return forward(h, r, h.tokens(r, h.Authorized).Renew, req)
}

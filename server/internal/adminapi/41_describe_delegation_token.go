package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// DescribeDelegationToken (41), versions 1 to 3.
//
// Behavior
//   - Returns the tokens, with their HMACs, that the client owns, has requested or may renew, and
//     those for which it has DESCRIBE on the token or DESCRIBE_TOKENS on the owner.
//   - The Owners filter also matches requesters and renewers. Null selects all, and empty none.

func (h *Handler) DescribeDelegationToken(
	r *network.Request, req *kmsg.DescribeDelegationTokenRequest,
) network.Pending {
	return network.Respond(h.tokens(r, h.Guard.Allows).Describe(req))
}

package server

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// DescribeDelegationToken (41), versions 1 to 3.
//
// Behavior: a listener without authentication returns DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.

func (h *adminHandler) handleDescribeDelegationToken(
	_ *network.Request, req *kmsg.DescribeDelegationTokenRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.DescribeDelegationTokenResponse)
	resp.ErrorCode = kerr.DelegationTokenRequestNotAllowed.Code
	return network.Respond(resp)
}

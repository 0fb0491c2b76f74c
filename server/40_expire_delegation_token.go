package server

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// ExpireDelegationToken (40), versions 1 and 2.
//
// Behavior: a listener without authentication returns DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.

func (h *adminHandler) handleExpireDelegationToken(
	_ *network.Request, req *kmsg.ExpireDelegationTokenRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
	resp.ErrorCode, resp.ExpiryTimestamp = kerr.DelegationTokenRequestNotAllowed.Code, -1
	return network.Respond(resp)
}

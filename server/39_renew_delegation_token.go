package server

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// RenewDelegationToken (39), versions 1 and 2.
//
// Behavior: a listener without authentication returns DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.

func (h *adminHandler) handleRenewDelegationToken(
	_ *network.Request, req *kmsg.RenewDelegationTokenRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
	resp.ErrorCode, resp.ExpiryTimestamp = kerr.DelegationTokenRequestNotAllowed.Code, -1
	return network.Respond(resp)
}

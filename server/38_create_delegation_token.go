package server

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// CreateDelegationToken (38), versions 1 to 3.
//
// Behavior: a listener without authentication returns DELEGATION_TOKEN_REQUEST_NOT_ALLOWED. The
// response still names the owner and the requester.
//
// Version notes: v3 adds tokens for other users (KIP-373) and the requester in the response.

// The principal of unauthenticated clients.
const (
	principalTypeUser = "User"
	anonymous         = "ANONYMOUS"
)

func (h *adminHandler) handleCreateDelegationToken(
	_ *network.Request, req *kmsg.CreateDelegationTokenRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
	resp.ErrorCode = kerr.DelegationTokenRequestNotAllowed.Code
	resp.PrincipalType, resp.PrincipalName = principalTypeUser, anonymous
	resp.TokenRequesterPrincipalType = principalTypeUser
	resp.TokenRequesterPrincipalName = anonymous
	if req.OwnerPrincipalName != nil && *req.OwnerPrincipalName != "" &&
		req.OwnerPrincipalType != nil {
		resp.PrincipalType, resp.PrincipalName = *req.OwnerPrincipalType, *req.OwnerPrincipalName
	}
	resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = -1, -1, -1
	resp.HMAC = []byte{}
	return network.Respond(resp)
}

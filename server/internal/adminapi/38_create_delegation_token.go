package adminapi

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/security"
)

// CreateDelegationToken (38), versions 1 to 3.
//
// Behavior
//   - All four token APIs return DELEGATION_TOKEN_REQUEST_NOT_ALLOWED to a client that is anonymous
//     or has logged in with a token, and otherwise need delegation.token.secret.key.
//   - A token for another owner needs CREATE_TOKENS on that user.
//
// Version notes: v3 adds tokens for other users (KIP-373) and the requester in the response.
//
// Where we differ: an owner whose type is not User is INVALID_PRINCIPAL_TYPE. The session of a
// deleted SCRAM user gets DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.

func (h *Handler) CreateDelegationToken(
	r *network.Request, req *kmsg.CreateDelegationTokenRequest,
) network.Pending {
	return forward(h, r, h.tokens(r, h.Authorized).Create, req)
}

// tokens returns the token APIs for the sender of r, whose rights the given function checks.
func (h *Handler) tokens(
	r *network.Request, check func(*network.Request, kmsg.ACLOperation, security.Resource) bool,
) cluster.TokenClient {
	return cluster.TokenClient{
		Controller: h.Controller.Controller,
		Principal:  r.Session.Principal,
		ByToken:    r.Session.DelegationToken,
		ByScram:    strings.HasPrefix(r.Session.Mechanism, "SCRAM-"),
		Authorized: func(op kmsg.ACLOperation, res security.Resource) bool {
			return check(r, op, res)
		},
	}
}

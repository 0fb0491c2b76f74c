package adminapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// SaslHandshake (17), versions 0 and 1.
//
// Behavior: package network serves logins. Outside of one, the response is ILLEGAL_SASL_STATE, and
// the connection stays open.

func SASLHandshake(_ *network.Request, req *kmsg.SASLHandshakeRequest) network.Pending {
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	resp.ErrorCode = kerr.IllegalSaslState.Code
	return network.Respond(resp)
}

package adminapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// SaslAuthenticate (36), versions 0 to 2.
//
// Behavior: package network serves logins. Outside of one, the response is ILLEGAL_SASL_STATE, and
// the connection stays open.

func SASLAuthenticate(_ *network.Request, req *kmsg.SASLAuthenticateRequest) network.Pending {
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	resp.ErrorCode = kerr.IllegalSaslState.Code
	resp.ErrorMessage = new("SaslAuthenticate request received after successful authentication")
	resp.SASLAuthBytes = []byte{}
	return network.Respond(resp)
}

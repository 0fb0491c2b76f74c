package adminapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// CreateAcls (30), versions 1 to 3.
//
// Behavior
//   - Creates the valid ACLs atomically. They apply to the next request on every connection.
//   - ANY or MATCH fails the request with INVALID_REQUEST, where Kafka has UNKNOWN_SERVER_ERROR.
//   - Returns SECURITY_DISABLED for each ACL if there is no authorizer.
//   - An ACL whose type, pattern, operation or permission is 0 (UNKNOWN) closes the connection.

func (h *Handler) CreateACLs(r *network.Request, req *kmsg.CreateACLsRequest) network.Pending {
	if slices.ContainsFunc(req.Creations, func(c kmsg.CreateACLsRequestCreation) bool {
		return unknownACL(c.ResourceType, c.ResourcePatternType, c.Operation, c.PermissionType)
	}) {
		return network.Disconnect()
	}
	if h.Config().AuthorizerEnabled() {
		return forward(h, r, h.Controller.CreateACLs, req)
	}
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	for range req.Creations {
		result := kmsg.NewCreateACLsResponseResult()
		result.ErrorCode = kerr.SecurityDisabled.Code
		result.ErrorMessage = new(noAuthorizer)
		resp.Results = append(resp.Results, result)
	}
	return network.Respond(resp)
}

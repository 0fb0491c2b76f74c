package adminapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// DeleteAcls (31), versions 1 to 3.
//
// Behavior
//   - Removes the matching ACLs atomically. An ACL is listed for each filter that matches it.
//   - Returns SECURITY_DISABLED for each filter if there is no authorizer.
//   - A filter whose type, pattern, operation or permission is 0 (UNKNOWN) closes the connection.

func (h *Handler) DeleteACLs(r *network.Request, req *kmsg.DeleteACLsRequest) network.Pending {
	if slices.ContainsFunc(req.Filters, func(f kmsg.DeleteACLsRequestFilter) bool {
		return unknownACL(f.ResourceType, f.ResourcePatternType, f.Operation, f.PermissionType)
	}) {
		return network.Disconnect()
	}
	if h.Config().AuthorizerEnabled() {
		return forward(h, r, h.Controller.DeleteACLs, req)
	}
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	for range req.Filters {
		result := kmsg.NewDeleteACLsResponseResult()
		result.ErrorCode = kerr.SecurityDisabled.Code
		result.ErrorMessage = new(noAuthorizer)
		resp.Results = append(resp.Results, result)
	}
	return network.Respond(resp)
}

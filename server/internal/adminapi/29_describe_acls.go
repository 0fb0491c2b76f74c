package adminapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// DescribeAcls (29), versions 1 to 3.
//
// Behavior
//   - Returns the matching ACLs, grouped by pattern. They are sorted, where Kafka uses hash order.
//   - Returns SECURITY_DISABLED if there is no authorizer.
//   - A filter whose type, pattern, operation or permission is 0 (UNKNOWN) closes the connection.
//     Other undefined values do not.
//
// Version notes: v2 is flexible, and v3 adds the resource type USER.

func (h *Handler) DescribeACLs(_ *network.Request, req *kmsg.DescribeACLsRequest) network.Pending {
	if unknownACL(req.ResourceType, req.ResourcePatternType, req.Operation, req.PermissionType) {
		return network.Disconnect()
	}
	if h.Config().AuthorizerEnabled() {
		return network.Respond(h.Image().DescribeACLs(req))
	}
	resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
	resp.ErrorCode = kerr.SecurityDisabled.Code
	resp.ErrorMessage = new("No Authorizer is configured on the broker")
	return network.Respond(resp)
}

// unknownACL reports whether any part of an ACL or a filter has the value UNKNOWN.
func unknownACL(
	resource kmsg.ACLResourceType, pattern kmsg.ACLResourcePatternType, operation kmsg.ACLOperation,
	permission kmsg.ACLPermissionType,
) bool {
	return resource == kmsg.ACLResourceTypeUnknown ||
		pattern == kmsg.ACLResourcePatternTypeUnknown ||
		operation == kmsg.ACLOperationUnknown || permission == kmsg.ACLPermissionTypeUnknown
}

// noAuthorizer is Kafka's message for CreateAcls and DeleteAcls.
const noAuthorizer = "No Authorizer is configured."

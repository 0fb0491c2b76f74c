package access

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol"
)

// shareFetch requires READ on the group. The handler requires READ on each topic, because the
// request omits those of its session. It also rejects a request without a group.
func shareFetch(c check, req *kmsg.ShareFetchRequest) network.Pending {
	if req.GroupID == nil {
		return c.pass()
	}
	return c.asMember(*req.GroupID, &kmsg.ShareFetchResponse{ErrorCode: groupDenied.code})
}

// shareAcknowledge is like shareFetch. A query for queue counts requires DESCRIBE instead of READ.
func shareAcknowledge(c check, req *kmsg.ShareAcknowledgeRequest) network.Pending {
	op := opRead
	if protocol.AsksQueueCounts(req) {
		op = opDescribe
	}
	if req.GroupID != nil && c.require(op, group(*req.GroupID)) != nil {
		return c.reject(&kmsg.ShareAcknowledgeResponse{ErrorCode: groupDenied.code})
	}
	return c.pass()
}

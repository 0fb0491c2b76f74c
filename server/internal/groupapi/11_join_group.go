package groupapi

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// JoinGroup (11), versions 0 to 9.
//
// Behavior
//   - Waits until the join phase ends. For a new group that takes group.initial.rebalance.delay.ms.
//     Otherwise it ends when all members have rejoined or the longest rebalance timeout expires.
//   - The leader's response lists all members with their metadata. The group uses the protocol that
//     all members support and most prefer.
//   - An unchanged rejoin gets an immediate response, except that the leader of a stable group
//     triggers a rebalance this way.
//   - An error response echoes the member ID.
//
// Version notes: v1 adds the rebalance timeout (v0 uses the session timeout), v4 MEMBER_ID_REQUIRED
// (KIP-394), v5 static members (KIP-345), v6 flexible encoding, v7 the protocol type in the
// response, and v8 a reason. v9 lets a returning static leader skip the assignment (KIP-814).
//
// Where we differ: a waiting join gets REBALANCE_IN_PROGRESS if its member joins again. Kafka never
// responds to it.

func (h *Handler) JoinGroup(
	r *network.Request, req *kmsg.JoinGroupRequest,
) network.Pending {
	finish := func(resp *kmsg.JoinGroupResponse, err error) kmsg.Response {
		if err != nil {
			resp = req.ResponseKind().(*kmsg.JoinGroupResponse)
			resp.ErrorCode = h.CodeOf(err)
			resp.Generation = -1
			resp.MemberID = req.MemberID
		}
		resp.Version = req.Version
		if resp.Version >= 7 && resp.Protocol != nil && *resp.Protocol == "" {
			resp.Protocol = nil // as in Kafka, even if the protocol is named ""
		}
		return resp
	}
	shard, err := h.namedGroupShard(req.Group)
	if err != nil {
		return network.Respond(finish(nil, err))
	}
	for i := range req.Protocols {
		// The group outlives the request's buffer.
		req.Protocols[i].Metadata = bytes.Clone(req.Protocols[i].Metadata)
	}
	call := groupcoordinator.SubmitJoinGroup(shard, groupClient(r), req)
	return handler.Call[*kmsg.JoinGroupResponse]{Op: call}.Respond(finish)
}

// groupClient returns the identity of r's sender as a group member.
func groupClient(r *network.Request) groupcoordinator.Client {
	c := groupcoordinator.Client{ID: r.Header.ClientID, Host: "/127.0.0.1"}
	if r.Session.RemoteAddr != nil {
		host, _ := network.SplitAddr(r.Session.RemoteAddr)
		c.Host = "/" + host
	}
	return c
}

package groupapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/network"
)

// ShareGroupHeartbeat (76), version 1.
//
// Behavior
//   - Joins a share group with epoch 0, renews a session, and leaves with -1 (KIP-932). A null
//     field is unchanged.
//   - Only partitions with state are assigned. A heartbeat asks for the state that is missing, so
//     the first member gets its partitions with a later one.
//   - The response has an assignment if that changed, or if the request names topics.
//   - A group of another type gets GROUP_ID_NOT_FOUND, even if it is empty.
//   - Like all APIs of share groups, it gets UNSUPPORTED_VERSION while share.version is 0.

func (h *Handler) ShareGroupHeartbeat(
	r *network.Request, req *kmsg.ShareGroupHeartbeatRequest,
) network.Pending {
	type response = kmsg.ShareGroupHeartbeatResponse
	finish := finisher(req, func(err error) *response {
		return &response{ErrorCode: h.CodeOf(err)}
	})
	if !h.servesShareGroups() {
		return network.Respond(finish(nil, kerr.UnsupportedVersion))
	}
	if invalid := groupcoordinator.CheckShareGroupHeartbeat(req); invalid != nil {
		return network.Respond(finish(invalid, nil))
	}
	submit := func(s *groupcoordinator.Shard) coordinator.Call[*response] {
		return groupcoordinator.SubmitShareGroupHeartbeat(s, groupClient(r), req)
	}
	return heartbeat(h, req.GroupID, submit, endsShareConsumer, finish)
}

// endsShareConsumer reports whether a client gives up after a response.
func endsShareConsumer(resp *kmsg.ShareGroupHeartbeatResponse, err error) bool {
	return err == nil && (resp.ErrorCode == kerr.GroupIDNotFound.Code ||
		resp.ErrorCode == kerr.GroupMaxSizeReached.Code)
}

func (h *Handler) servesShareGroups() bool { return h.Image().Features()[cluster.ShareVersion] > 0 }

// shareGroupShard is like namedGroupShard, but fails while share groups are disabled.
func (h *Handler) shareGroupShard(group string) (*groupcoordinator.Shard, error) {
	if !h.servesShareGroups() {
		return nil, kerr.UnsupportedVersion
	}
	return h.namedGroupShard(group)
}

// shareError returns the code of err with Kafka's default message for it.
func (h *Handler) shareError(err error) (int16, *string) {
	switch code := h.CodeOf(err); code {
	case 0:
		return 0, nil
	case kerr.InvalidGroupID.Code:
		return code, new("The group id is invalid.")
	default:
		return code, &kerr.TypedErrorForCode(code).Description
	}
}

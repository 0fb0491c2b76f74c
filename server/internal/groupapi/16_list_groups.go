package groupapi

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// ListGroups (16), versions 0 to 5.
//
// Behavior
//   - Lists the groups that this broker coordinates, or returns COORDINATOR_LOAD_IN_PROGRESS while
//     any shard is loading.
//   - Filters are case-insensitive. An unknown state or type matches nothing.
//
// Version notes: v3 is flexible. v4 adds the state and v5 the type, each with a filter.

func (h *Handler) ListGroups(
	_ *network.Request, req *kmsg.ListGroupsRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	shards, loading := h.Groups.Shards()
	if loading {
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		return network.Respond(resp)
	}
	calls := make([]handler.Call[[]kmsg.ListGroupsResponseGroup], len(shards))
	for i, shard := range shards {
		calls[i].Op = groupcoordinator.SubmitListGroups(shard, req.StatesFilter, req.TypesFilter)
	}
	return handler.RespondAfterAll(calls, func(ctx context.Context) kmsg.Response {
		for i := range calls {
			groups, err := calls[i].Await(ctx)
			if errors.Is(err, kerr.CoordinatorNotAvailable) {
				return handler.ErrorResponse(req, kerr.CoordinatorNotAvailable.Code)
			}
			if err != nil {
				continue // the shard moved to another broker, which lists its groups
			}
			resp.Groups = append(resp.Groups, groups...)
		}
		return resp
	})
}

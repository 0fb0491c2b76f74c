package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// StreamsGroupDescribe (89), versions 0 and 1.
//
// Behavior
//   - Returns the state, topology, members and tasks of streams groups, in request order. Empty
//     group ids come first.
//   - The internal topics of a ready topology have their actual partition counts.
//
// Version notes: v1 adds the assignor's name and the topology description, of which none is stored.

// noDescriptionStored is a TopologyDescriptionStatus.
const noDescriptionStored = 1

func (h *Handler) StreamsGroupDescribe(
	_ *network.Request, req *kmsg.StreamsGroupDescribeRequest,
) network.Pending {
	names, positions := handler.Distinct(req.Groups)
	calls := make([]handler.Call[*kmsg.StreamsGroupDescribeResponseGroup], len(names))
	disabled := h.streamsEnabled()
	for i, name := range names {
		if calls[i].Err = disabled; disabled == nil {
			calls[i] = handler.Submit(h.namedGroupShard, name,
				groupcoordinator.SubmitStreamsGroupDescribe, name)
		}
	}
	return handler.RespondAfterAll(calls, func(ctx context.Context) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.StreamsGroupDescribeResponse)
		var named []kmsg.StreamsGroupDescribeResponseGroup
		budget, described := new(network.ResponseBudget), 0 // described counts distinct names
		for i, group := range req.Groups {
			g, err := calls[positions[i]].Await(ctx)
			if err == nil && positions[i] < described && !budget.Spend(sizeOfStreamsGroup(g)) {
				err = handler.ErrResponseTooLarge
			}
			described = max(described, positions[i]+1)
			result := kmsg.NewStreamsGroupDescribeResponseGroup()
			if err != nil {
				result.Group = group
				result.ErrorCode, result.ErrorMessage = h.CodeOf(err), handler.ErrorMessage(err)
			} else {
				result = *g
				if req.IncludeAuthorizedOperations {
					result.AuthorizedOperations = groupOperations
				}
				if req.IncludeTopologyDescription {
					result.TopologyDescriptionStatus = noDescriptionStored
				}
			}
			if err == kerr.InvalidGroupID {
				resp.Groups = append(resp.Groups, result)
			} else {
				named = append(named, result)
			}
		}
		resp.Groups = append(resp.Groups, named...)
		return resp
	})
}

// sizeOfStreamsGroup returns the encoded size of g.
func sizeOfStreamsGroup(g *kmsg.StreamsGroupDescribeResponseGroup) int {
	one := kmsg.StreamsGroupDescribeResponse{Groups: []kmsg.StreamsGroupDescribeResponseGroup{*g}}
	return len(one.AppendTo(nil))
}

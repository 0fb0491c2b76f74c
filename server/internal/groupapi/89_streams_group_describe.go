package groupapi

import (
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
	type group = kmsg.StreamsGroupDescribeResponseGroup
	disabled := h.streamsEnabled()
	submit := func(name string) handler.Call[*group] {
		if disabled != nil {
			return handler.Call[*group]{Err: disabled}
		}
		return handler.Submit(
			h.namedGroupShard, name, groupcoordinator.SubmitStreamsGroupDescribe, name)
	}
	finish := func(all []description[group]) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.StreamsGroupDescribeResponse)
		var named []group
		for _, d := range all {
			g := kmsg.NewStreamsGroupDescribeResponseGroup()
			if d.err != nil {
				g.Group = d.name
				g.ErrorCode = h.CodeOf(d.err)
				g.ErrorMessage = handler.ErrorMessage(d.err)
			} else {
				g = *d.group
				if req.IncludeAuthorizedOperations {
					g.AuthorizedOperations = groupOperations
				}
				if req.IncludeTopologyDescription {
					g.TopologyDescriptionStatus = noDescriptionStored
				}
			}
			if d.err == kerr.InvalidGroupID {
				resp.Groups = append(resp.Groups, g)
			} else {
				named = append(named, g)
			}
		}
		resp.Groups = append(resp.Groups, named...)
		return resp
	}
	return describeGroups(req.Groups, submit, sizeOfStreamsGroup, finish)
}

// sizeOfStreamsGroup returns the encoded size of g.
func sizeOfStreamsGroup(g *kmsg.StreamsGroupDescribeResponseGroup) int {
	one := kmsg.StreamsGroupDescribeResponse{Groups: []kmsg.StreamsGroupDescribeResponseGroup{*g}}
	return len(one.AppendTo(nil))
}

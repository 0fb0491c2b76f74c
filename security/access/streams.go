package access

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/groupcoordinator/streamstopology"
	"oncelog/network"
)

// streamsGroupHeartbeat requires READ on the group, and DESCRIBE on every topic of a topology. The
// handler creates internal topics through [Guard.MayCreate].
func streamsGroupHeartbeat(c check, req *kmsg.StreamsGroupHeartbeatRequest) network.Pending {
	reject := func(code int16, message *string) network.Pending {
		resp := kmsg.NewPtrStreamsGroupHeartbeatResponse()
		resp.ErrorCode = code
		resp.ErrorMessage = message
		resp.Status = []streamstopology.Status{}
		return c.reject(resp)
	}
	if why := c.require(opRead, group(req.Group)); why != nil {
		return reject(why.code, nil)
	}
	names := streamstopology.Topics(req.Topology)
	if err := streamstopology.CheckNames(names, cluster.IsInternal); err != nil {
		return reject(kerr.StreamsInvalidTopology.Code, new(err.Error())) // Kafka's order
	}
	if slices.ContainsFunc(names, c.lacksDescribe) {
		return reject(topicDenied.code, nil)
	}
	return c.pass()
}

func (c check) lacksDescribe(name string) bool { return c.require(opDescribe, topic(name)) != nil }

// streamsGroupDescribe requires DESCRIBE on each group, and on every topic of its topology.
func streamsGroupDescribe(c check, req *kmsg.StreamsGroupDescribeRequest) network.Pending {
	type result = kmsg.StreamsGroupDescribeResponseGroup
	removed := split(&req.Groups, c.requireDescribeGroup)
	failure := func(name string, why *refusal) result {
		out := kmsg.NewStreamsGroupDescribeResponseGroup()
		out.Group = name
		out.ErrorCode = why.code
		return out
	}
	return amend(c, func(resp *kmsg.StreamsGroupDescribeResponse) {
		for i := range resp.Groups {
			g := &resp.Groups[i]
			c.restrict(&g.AuthorizedOperations, group(g.Group))
			if g.Topology != nil && slices.ContainsFunc(g.Topology.Subtopologies, c.hidesTopics) {
				*g = failure(g.Group, topicDenied)
				g.ErrorMessage = new("The described group uses topics that the client is not " +
					"authorized to describe.")
			}
		}
		resp.Groups = append(results(removed, failure), resp.Groups...)
	})
}

func (c check) hidesTopics(s kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology) bool {
	names := slices.Concat(s.SourceTopics, s.RepartitionSinkTopics)
	for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
		names = append(names, t.Topic)
	}
	return slices.ContainsFunc(names, c.lacksDescribe)
}

func streamsGroupTopologyDescriptionUpdate(
	c check, req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest,
) network.Pending {
	denial := &kmsg.StreamsGroupTopologyDescriptionUpdateResponse{ErrorCode: groupDenied.code}
	return c.asMember(req.Group, denial)
}

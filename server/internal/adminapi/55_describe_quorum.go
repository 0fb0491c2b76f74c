package adminapi

import (
	"context"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

// DescribeQuorum (55), versions 0 to 2.
//
// Behavior
//   - Describes the metadata quorum as partition 0 of __cluster_metadata: the leader, its epoch,
//     the high watermark and the progress of voters and observers. Offsets are Raft
//     indexes.
//   - The active controller answers. Without one, the partition gets NOT_LEADER_OR_FOLLOWER.
//   - If the request lists anything else, every partition gets UNKNOWN_TOPIC_OR_PARTITION.
//
// Version notes: v1 adds the last fetch and caught-up times (KIP-836). v2 adds the controllers'
// listeners (KIP-853) and error messages, which are "" on success.

const metadataTopic = "__cluster_metadata"

// describeQuorumTimeout is short, because operators send the request when there may be no active
// controller.
const describeQuorumTimeout = 5 * time.Second

func (h *Handler) DescribeQuorum(
	r *network.Request, req *kmsg.DescribeQuorumRequest,
) network.Pending {
	describe := func(context.Context, *kmsg.DescribeQuorumRequest) *kmsg.DescribeQuorumResponse {
		return h.quorumResponse(r, req)
	}
	never := func(*kmsg.DescribeQuorumResponse) bool { return false }
	resp := changeMetadata(h.Controller, r, describeQuorumTimeout, describe, req, never)
	return network.Respond(resp)
}

func (h *Handler) quorumResponse(
	r *network.Request, req *kmsg.DescribeQuorumRequest,
) *kmsg.DescribeQuorumResponse {
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	resp.ErrorMessage = new("")
	valid := len(req.Topics) == 1 && req.Topics[0].Topic == metadataTopic &&
		len(req.Topics[0].Partitions) == 1 && req.Topics[0].Partitions[0].Partition == 0
	for _, t := range req.Topics {
		rt := kmsg.DescribeQuorumResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			if valid {
				rt.Partitions = append(rt.Partitions, h.describeQuorum())
				continue
			}
			rp := kmsg.DescribeQuorumResponseTopicPartition{Partition: p.Partition}
			rp.ErrorCode = kerr.UnknownTopicOrPartition.Code
			rp.ErrorMessage = new(kerr.UnknownTopicOrPartition.Description)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	if valid {
		resp.Nodes = h.Voters(h.Node, r)
		report.PutProcessID(req, resp, h.ProcessID.String())
	}
	return resp
}

// Controllers implements handler.Node.Voters with the members that have a controller listener.
func Controllers(n *handler.Node, _ *network.Request) (nodes []kmsg.DescribeQuorumResponseNode) {
	for _, member := range n.Metadata.Load().Quorum().Nodes {
		if e, err := n.Peers.Dialer.Controller(member.Address); err == nil {
			nodes = append(nodes, kmsg.DescribeQuorumResponseNode{
				NodeID: member.ID,
				Listeners: []kmsg.DescribeQuorumResponseNodeListener{
					{Name: e.Name, Host: e.Host, Port: uint16(e.Port)},
				},
			})
		}
	}
	return nodes
}

func (h *Handler) describeQuorum() kmsg.DescribeQuorumResponseTopicPartition {
	q := h.Controller.Quorum()
	p := kmsg.DescribeQuorumResponseTopicPartition{ErrorMessage: new("")}
	p.LeaderID = q.LeaderID
	p.LeaderEpoch = q.LeaderEpoch
	p.HighWatermark = q.HighWatermark
	if !h.Controller.Active() {
		p.ErrorCode = kerr.NotLeaderForPartition.Code
		p.ErrorMessage = new("This node is not the active controller, and has not reached one.")
		return p
	}
	millis := func(t time.Time) int64 { return max(t.UnixMilli(), -1) }
	for _, n := range q.Nodes {
		v := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		v.ReplicaID = n.ID
		v.ReplicaDirectoryID = n.DirectoryID
		v.LogEndOffset = q.End
		v.LastFetchTimestamp = time.Now().UnixMilli()
		v.LastCaughtUpTimestamp = v.LastFetchTimestamp
		if n.ID != h.NodeID {
			progress := h.Controller.Member().Progress(n.ID)
			v.LogEndOffset = int64(progress.LastIndex) + 1
			v.LastFetchTimestamp = millis(progress.LastContact)
			v.LastCaughtUpTimestamp = millis(progress.CaughtUp)
		}
		if n.Voter {
			p.CurrentVoters = append(p.CurrentVoters, v)
		} else {
			p.Observers = append(p.Observers, v)
		}
	}
	return p
}

// OnlyVoter implements handler.Node.Voters with this node's controller listeners, of which it may
// have none. A wildcard host is replaced with the address that the client connected to.
func OnlyVoter(n *handler.Node, r *network.Request) []kmsg.DescribeQuorumResponseNode {
	var results []kmsg.DescribeQuorumResponseNodeListener
	for _, l := range n.Listeners {
		if !l.Controller {
			continue
		}
		host, port := network.SplitAddr(l.Addr())
		if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() && r.Session.LocalAddr != nil {
			host, _ = network.SplitAddr(r.Session.LocalAddr)
		}
		results = append(results,
			kmsg.DescribeQuorumResponseNodeListener{Name: l.Name, Host: host, Port: uint16(port)})
	}
	return []kmsg.DescribeQuorumResponseNode{{NodeID: n.NodeID, Listeners: results}}
}

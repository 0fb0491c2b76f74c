package adminapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// DescribeCluster (60), versions 0 to 2.
//
// Behavior
//   - Lists the brokers that have the request's listener, sorted by ID.
//   - Broker listeners serve endpoint type 1, and controller listeners type 2. The other type is
//     MISMATCHED_ENDPOINT_TYPE, and an unknown one UNSUPPORTED_ENDPOINT_TYPE. An error has cluster
//     ID "" and controller -1.
//   - Without an authorizer, all cluster operations are authorized.
//   - A request that carries a query of package control does not reach this handler.
//
// Version notes: v1 adds the endpoint type (KIP-919). v2 lists fenced brokers on request
// (KIP-1073).

const (
	endpointBrokers     int8 = 1
	endpointControllers int8 = 2
)

// clusterOperations is the bit set of the ACL operations on the cluster.
const clusterOperations = 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationAlter |
	1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationClusterAction |
	1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationAlterConfigs |
	1<<kmsg.ACLOperationIdempotentWrite

func (h *Discovery) DescribeCluster(
	r *network.Request, req *kmsg.DescribeClusterRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	if err := checkEndpointType(r, req.EndpointType); err != nil {
		resp.ErrorCode = handler.ErrorCode(err)
		resp.ErrorMessage = handler.ErrorMessage(err)
		resp.ControllerID = -1
		return network.Respond(resp)
	}
	im := h.Image()
	resp.ClusterID = im.ClusterID
	resp.ControllerID = im.ControllerID
	if own := r.Session.Listener; own.Controller {
		resp.EndpointType = endpointControllers
		same := func(l kmsg.DescribeQuorumResponseNodeListener) bool { return l.Name == own.Name }
		for _, v := range h.Voters(h.Node, r) {
			l := v.Listeners[max(slices.IndexFunc(v.Listeners, same), 0)]
			resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{
				NodeID: v.NodeID, Host: l.Host, Port: int32(l.Port),
			})
		}
	} else {
		resp.Brokers = h.describeBrokers(r, im, req.IncludeFencedBrokers)
		if im.ControllerID >= 0 && im.Broker(im.ControllerID) == nil && len(resp.Brokers) > 0 {
			resp.ControllerID = resp.Brokers[0].NodeID // any broker forwards admin requests
		}
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = clusterOperations
	}
	return network.Respond(resp)
}

func (h *Discovery) describeBrokers(
	r *network.Request, im *cluster.Image, fenced bool,
) (results []kmsg.DescribeClusterResponseBroker) {
	for _, b := range im.Brokers() {
		if b.Fenced && !fenced {
			continue
		}
		host, port := h.Endpoint(r, b)
		if host == "" {
			continue
		}
		results = append(results, kmsg.DescribeClusterResponseBroker{
			NodeID: b.ID, Host: host, Port: port, Rack: b.Rack, IsFenced: b.Fenced,
		})
	}
	return results
}

func checkEndpointType(r *network.Request, requested int8) error {
	local := endpointBrokers
	names := map[int8]string{endpointBrokers: "BROKER", endpointControllers: "CONTROLLER"}
	if r.Session.Listener.Controller {
		local = endpointControllers
	}
	switch {
	case requested == local:
		return nil
	case names[requested] != "":
		return handler.WithMessage(kerr.MismatchedEndpointType,
			"The request was sent to an endpoint of type %s, but we wanted an endpoint of type %s",
			names[local], names[requested])
	}
	return handler.WithMessage(kerr.UnsupportedEndpointType,
		"Unsupported endpoint type %d", requested)
}

package adminapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/membership"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

// Envelope (58), version 0.
//
// Behavior: handles an admin request that another broker has received (KIP-590), in the name of its
// client. A tagged field of the response tells that broker which image holds the result. For
// DescribeQuorum the controller first confirms that it is still the active one.
//
// Where we differ: the broker that received the request authorizes and audits it, not the
// controller. A tagged field carries any request of a console user to any node, which authorizes
// it; see relay.go.

func (h *Voter) Envelope(r *network.Request, req *kmsg.EnvelopeRequest) network.Pending {
	if membership.IsRelayed(req) {
		return network.Respond(h.Relay.serve(r.Context(), req))
	}
	inner, handle, err := h.openEnvelope(r, req)
	if err != nil {
		return network.Respond(&kmsg.EnvelopeResponse{ErrorCode: handler.ErrorCode(err)})
	}
	return handle(inner).Then(func(resp kmsg.Response) kmsg.Response {
		if resp == nil {
			return nil
		}
		return membership.Answer(inner.Header, resp, h.Controller.Image().Index)
	})
}

// RelayedEnvelope serves only relayed requests, and only to the other nodes.
func (h *Voter) RelayedEnvelope(r *network.Request, req *kmsg.EnvelopeRequest) network.Pending {
	n := h.Relay.Node
	if !membership.IsRelayed(req) || n.Guard.AdmitVoter(r.Session) != nil ||
		r.Session.Listener.Name != n.Config().InterBrokerListener() {
		return network.Respond(
			&kmsg.EnvelopeResponse{ErrorCode: kerr.ClusterAuthorizationFailed.Code})
	}
	return h.Envelope(r, req)
}

func (h *Voter) openEnvelope(
	r *network.Request, req *kmsg.EnvelopeRequest,
) (inner *network.Request, handle func(*network.Request) network.Pending, err error) {
	from, header, data, err := membership.Open(req)
	if err != nil {
		return nil, nil, err
	}
	handle, err = h.Forwarded(header)
	if err != nil {
		return nil, nil, err
	}
	body, err := protocol.ParseRequest(header, data)
	if err != nil {
		return nil, nil, kerr.InvalidRequest
	}
	if _, isRead := body.(*kmsg.DescribeQuorumRequest); isRead {
		err = h.Controller.Confirm(r.Context())
	} else if !h.Controller.Active() {
		err = kerr.NotController
	}
	return r.Forwarded(header, body, network.Session{
		Principal: from.Principal, Mechanism: from.Mechanism,
		DelegationToken: from.DelegationToken, IP: from.IP,
	}), handle, err
}

package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/membership"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

// A User sends requests to the nodes of a cluster in the name of a principal. It is a
// survey.Cluster. Each node authorizes, meters and audits them like those of a client on its first
// listener.
type User struct {
	relay  *relay
	client membership.Client
}

// As returns the cluster as a principal, such as "User:alice", sees it from an address. The caller
// has authenticated the principal. An empty one is User:ANONYMOUS.
func (s *Server) As(principal string, from netip.Addr) User {
	return User{s.handlers.controller.relay, membership.Client{
		ID: "oncelog-console", Principal: cmp.Or(principal, "User:ANONYMOUS"), IP: from,
	}}
}

// Request sends req, at the version set in it, to a node. A negative node is this one. The request
// is not modified, and the response shares no memory with the broker.
func (u User) Request(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
	answer, err := u.relay.send(ctx, node, membership.SealRelayed(u.client, req))
	if err != nil {
		return nil, err
	}
	switch err := kerr.ErrorForCode(answer.ErrorCode); {
	case errors.Is(err, kerr.InvalidRequest):
		return nil, fmt.Errorf("the %s request is malformed, or the node is of an earlier release",
			kmsg.NameForKey(req.Key()))
	case err != nil:
		return nil, fmt.Errorf("%s v%d: %w", kmsg.NameForKey(req.Key()), req.GetVersion(), err)
	}
	resp := req.ResponseKind()
	if err := protocol.ParseResponse(answer.ResponseData, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// A relay carries the requests of users who have no connection of their own. They travel in an
// Envelope to the other node's controller listener, which requires CLUSTER_ACTION of the sender.
type relay struct {
	*handler.Node
	network *network.Service
	peers   *peers
	apis    apiTable
	ready   *atomic.Bool // see dispatcher.ready
}

func (r *relay) send(
	ctx context.Context, node int32, envelope *kmsg.EnvelopeRequest,
) (*kmsg.EnvelopeResponse, error) {
	if node < 0 || node == r.NodeID {
		return r.serve(ctx, envelope), ctx.Err()
	}
	e, err := r.peers.dialer.Voter(node)
	if err != nil {
		return nil, err
	}
	resp, err := r.peers.users.RequestNode(ctx, node, e, envelope)
	if err != nil {
		return nil, err
	}
	return resp.(*kmsg.EnvelopeResponse), nil
}

func (r *relay) serve(ctx context.Context, envelope *kmsg.EnvelopeRequest) *kmsg.EnvelopeResponse {
	refuse := func(err error) *kmsg.EnvelopeResponse {
		return &kmsg.EnvelopeResponse{ErrorCode: handler.ErrorCode(err)}
	}
	if !r.ready.Load() {
		return refuse(kerr.BrokerNotAvailable)
	}
	from, header, req, err := membership.OpenRelayed(envelope)
	if err != nil {
		return refuse(err)
	}
	l, a := r.Listeners[0], r.apis.lookup(header.Key)
	if a == nil || !a.servedOn(l) || header.Version < a.min || header.Version > a.max {
		return refuse(kerr.UnsupportedVersion)
	}
	resp, err := r.network.CallAs(ctx, l, from.Principal, from.IP, header.ClientID, req)
	if err != nil {
		return refuse(err)
	}
	return membership.Answer(header, resp, r.Image().Index)
}

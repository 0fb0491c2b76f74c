package adminapi

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/membership"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

// A Relay carries the requests of users who have no connection of their own. They travel in an
// Envelope to the other node's controller listener, which requires CLUSTER_ACTION of the sender.
type Relay struct {
	*handler.Node
	Network *network.Service
	Serves  func(*network.Listener, protocol.RequestHeader) bool
	Ready   *atomic.Bool // the node serves clients
}

// Request sends req to a node in the name of a client. A negative node is this one.
func (r *Relay) Request(
	ctx context.Context, from membership.Client, node int32, req kmsg.Request,
) (kmsg.Response, error) {
	answer, err := r.send(ctx, node, membership.SealRelayed(from, req))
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

func (r *Relay) send(
	ctx context.Context, node int32, envelope *kmsg.EnvelopeRequest,
) (*kmsg.EnvelopeResponse, error) {
	if node < 0 || node == r.NodeID {
		return r.serve(ctx, envelope), ctx.Err()
	}
	resp, err := r.Peers.Relay(ctx, node, envelope)
	if err != nil {
		return nil, err
	}
	return resp.(*kmsg.EnvelopeResponse), nil
}

func (r *Relay) serve(ctx context.Context, envelope *kmsg.EnvelopeRequest) *kmsg.EnvelopeResponse {
	refuse := func(err error) *kmsg.EnvelopeResponse {
		return &kmsg.EnvelopeResponse{ErrorCode: handler.ErrorCode(err)}
	}
	if !r.Ready.Load() {
		return refuse(kerr.BrokerNotAvailable)
	}
	from, header, req, err := membership.OpenRelayed(envelope)
	if err != nil {
		return refuse(err)
	}
	l := r.Listeners[0]
	if !r.Serves(l, header) {
		return refuse(kerr.UnsupportedVersion)
	}
	resp, err := r.Network.CallAs(ctx, l, from.Principal, from.IP, header.ClientID, req)
	if err != nil {
		return refuse(err)
	}
	return membership.Answer(header, resp, r.Image().Index)
}

package server

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/peer"
)

// peers reaches other nodes by their ids.
type peers struct {
	dialer *peer.Dialer
	pool   *peer.Pool
	users  *peer.Pool // for relayed requests, which must not use up the connections of heartbeats
	image  func() *cluster.Image
}

func newPeers(d *peer.Dialer, image func() *cluster.Image) *peers {
	return &peers{d, peer.NewPool(d), peer.NewPool(d), image}
}

// request sends req to a broker. Concurrent requests arrive in any order.
func (ps *peers) request(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	e, err := ps.dialer.Broker(ps.image(), id)
	if err != nil {
		return nil, err
	}
	resp, err := ps.pool.Request(ctx, e, req)
	if err != nil {
		return nil, fmt.Errorf("broker %d: %w", id, err)
	}
	return resp, nil
}

// requestVoter sends req to the controller listener of a voter.
func (ps *peers) requestVoter(
	ctx context.Context, id int32, req kmsg.Request,
) (kmsg.Response, error) {
	e, err := ps.dialer.Voter(id)
	if err != nil {
		return nil, err
	}
	return ps.pool.Request(ctx, e, req)
}

// connect returns a connection to a broker that the caller owns.
func (ps *peers) connect(ctx context.Context, id int32) (net.Conn, time.Duration, error) {
	e, err := ps.dialer.Broker(ps.image(), id)
	if err != nil {
		return nil, 0, err
	}
	return ps.dialer.Connect(ctx, e)
}

// connectVoter returns a connection to the controller listener of a voter that the caller owns.
func (ps *peers) connectVoter(ctx context.Context, id int32) (net.Conn, error) {
	e, err := ps.dialer.Voter(id)
	if err != nil {
		return nil, err
	}
	conn, _, err := ps.dialer.Connect(ctx, e)
	return conn, err
}

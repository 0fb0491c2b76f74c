package server

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/peer"
	"oncelog/server/internal/handler"
)

// peers reaches other nodes by their ids.
type peers struct {
	dialer *peer.Dialer
	pool   *peer.Pool
	users  *peer.Pool // for relayed requests, which must not use up the connections of heartbeats
	image  func() *cluster.Image
	failed func(id int32) // is called after an error on the way to a broker
}

func newPeers(o Options, n *handler.Node) *peers {
	d := &peer.Dialer{
		Dial: o.Dial, Config: n.Config, ClientID: nodeClientPrefix + strconv.Itoa(int(n.NodeID)),
		ClusterID: func() string {
			if m := n.Metadata.Load().Member(); m != nil {
				return m.ClusterID()
			}
			return n.Image().ClusterID
		},
		WrongNode: func(id int32, e cluster.Endpoint) {
			n.Log.Log(context.Background(), n.Warnings.Level(e.Host),
				"another node or cluster answers at the address of a node: check its name",
				slog.Int("node", int(id)),
				slog.String("address", net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))))
		},
	}
	return &peers{d, peer.NewPool(d), peer.NewPool(d), n.Image, func(int32) {}}
}

// request sends req to a broker. Concurrent requests arrive in any order.
func (ps *peers) request(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	e, err := ps.dialer.Broker(ps.image(), id)
	if err != nil {
		return nil, err
	}
	resp, err := ps.pool.RequestNode(ctx, id, e, req)
	if err != nil {
		ps.failed(id)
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
	return ps.pool.RequestNode(ctx, id, e, req)
}

// connect returns a connection to a broker that the caller owns.
func (ps *peers) connect(ctx context.Context, id int32) (net.Conn, time.Duration, error) {
	e, err := ps.dialer.Broker(ps.image(), id)
	if err != nil {
		return nil, 0, err
	}
	conn, lifetime, err := ps.dialer.ConnectNode(ctx, id, e)
	if err != nil {
		ps.failed(id)
	}
	return conn, lifetime, err
}

// connectVoter returns a connection to the controller listener of a voter that the caller owns.
// The quorum's handshake checks who has answered.
func (ps *peers) connectVoter(ctx context.Context, id int32) (net.Conn, error) {
	e, err := ps.dialer.Voter(id)
	if err != nil {
		return nil, err
	}
	conn, _, err := ps.dialer.Connect(ctx, e)
	return conn, err
}

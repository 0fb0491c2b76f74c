package handler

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
)

// NodeClientPrefix begins the client ID with which a node connects to the others.
const NodeClientPrefix = "broker-"

// Peers reaches other nodes by their IDs.
type Peers struct {
	Dialer *peer.Dialer
	Failed func(id int32) // is called after an error on the way to a broker

	pool  *peer.Pool
	users *peer.Pool // for relayed requests, which must not use up the connections of heartbeats
	image func() *cluster.Image
}

// NewPeers returns the peers of n. The caller must close them.
func NewPeers(n *Node, dial func(context.Context, string, string) (net.Conn, error)) *Peers {
	d := &peer.Dialer{
		Dial: dial, Config: n.Config, ClientID: NodeClientPrefix + strconv.Itoa(int(n.NodeID)),
		ClusterID: func() string { return n.Image().ClusterID },
		WrongNode: func(id int32, e cluster.Endpoint) {
			n.Log.Log(context.Background(), n.Warnings.Level(e.Host),
				"another node or cluster answers at the address of a node: check its name",
				slog.Int("node", int(id)),
				slog.String("address", net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))))
		},
	}
	return &Peers{d, func(int32) {}, peer.NewPool(d), peer.NewPool(d), n.Image}
}

// Close closes the pooled connections.
func (ps *Peers) Close() {
	ps.pool.Close()
	ps.users.Close()
}

// Request sends req to a broker. Concurrent requests arrive in any order.
func (ps *Peers) Request(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	e, err := ps.Dialer.Broker(ps.image(), id)
	if err != nil {
		return nil, err
	}
	resp, err := ps.pool.RequestNode(ctx, id, e, req)
	if err != nil {
		ps.Failed(id)
		return nil, fmt.Errorf("broker %d: %w", id, err)
	}
	return resp, nil
}

// RequestVoter sends req to the controller listener of a voter.
func (ps *Peers) RequestVoter(
	ctx context.Context, id int32, req kmsg.Request,
) (kmsg.Response, error) {
	e, err := ps.Dialer.Voter(id)
	if err != nil {
		return nil, err
	}
	return ps.pool.RequestNode(ctx, id, e, req)
}

// Relay is like RequestVoter, for the request of a console user. It uses the inter-broker listener
// of a node without a controller listener.
func (ps *Peers) Relay(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	e, err := ps.Dialer.Voter(id)
	if err != nil {
		e, err = ps.Dialer.Broker(ps.image(), id)
		if err != nil {
			return nil, err
		}
	}
	return ps.users.RequestNode(ctx, id, e, req)
}

// Connect returns a connection to a broker that the caller owns.
func (ps *Peers) Connect(ctx context.Context, id int32) (net.Conn, time.Duration, error) {
	e, err := ps.Dialer.Broker(ps.image(), id)
	if err != nil {
		return nil, 0, err
	}
	conn, lifetime, err := ps.Dialer.ConnectNode(ctx, id, e)
	if err != nil {
		ps.Failed(id)
	}
	return conn, lifetime, err
}

// ConnectController returns a connection to a controller listener that the caller owns. The
// quorum's handshake checks who has answered.
func (ps *Peers) ConnectController(ctx context.Context, address string) (net.Conn, error) {
	e, err := ps.Dialer.Controller(address)
	if err != nil {
		return nil, err
	}
	return ps.Dialer.ConnectQuorum(ctx, e)
}

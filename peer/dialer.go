package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/config"
	"oncelog/internal/credentials"
	"oncelog/internal/nodekey"
	"oncelog/protocol"
	"oncelog/security/login"
)

// A Dialer opens secured connections.
type Dialer struct {
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	Config   func() *config.Broker
	ClientID string
	// Open makes it dial controller listeners in plaintext, whatever their protocol.
	Open bool

	// Credentials, if not nil, are those of a node that "oncelog secure" has set up.
	Credentials *credentials.Store

	// ClusterID returns "" while it is unknown. Only connections to a given node require it.
	ClusterID func() string
	// Address, if not nil, returns that of a node's controller listener, or "". Otherwise only the
	// nodes in controller.quorum.voters have one.
	Address func(id int32) string
	// WrongNode, if not nil, is called when another node has answered at the endpoint of id.
	WrongNode func(id int32, e cluster.Endpoint)
	// Failed, if not nil, is called when node id was not reached at an address, for any reason.
	Failed func(id int32, address string)
}

// errWrongNode means that an address leads elsewhere, for example because a name is stale.
var errWrongNode = errors.New("another node or cluster answers there")

// ConnectNode is like Connect, but fails unless the node with the given id answers at e.
func (d *Dialer) ConnectNode(
	ctx context.Context, id int32, e cluster.Endpoint,
) (conn net.Conn, lifetime time.Duration, err error) {
	conn, lifetime, err = d.Connect(ctx, e)
	if err == nil {
		err = d.Greet(ctx, conn, id)
		if err == nil {
			return conn, lifetime, nil
		}
		conn.Close()
	}
	if errors.Is(err, errWrongNode) && d.WrongNode != nil {
		d.WrongNode(id, e)
	}
	if d.Failed != nil {
		d.Failed(id, net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))))
	}
	return nil, 0, err
}

// Greet checks with ApiVersions (KIP-1242) that the node with the given id answers on an idle
// connection. It closes conn if ctx ends first.
func (d *Dialer) Greet(ctx context.Context, conn net.Conn, id int32) error {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version = 5
	req.ClientSoftwareName = "oncelog"
	req.ClientSoftwareVersion = "1"
	if own := d.ClusterID(); own != "" {
		req.ClusterID = &own
		req.NodeID = id
	}
	disarm := context.AfterFunc(ctx, func() { conn.Close() })
	resp, err := req.RequestWith(ctx, protocol.Lockstep(conn, d.ClientID))
	switch {
	case !disarm():
		return ctx.Err()
	case err != nil:
		return err
	case resp.ErrorCode == kerr.RebootstrapRequired.Code:
		return errWrongNode
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

// Connect returns a connection that is ready for requests. A lifetime other than 0 is that of its
// SASL session.
func (d *Dialer) Connect(
	ctx context.Context, e cluster.Endpoint,
) (conn net.Conn, lifetime time.Duration, err error) {
	conn, lifetime, err = d.connect(ctx, e)
	if err != nil && conn != nil {
		conn.Close()
		return nil, 0, err
	}
	return conn, lifetime, err
}

// ConnectQuorum is like Connect, for a stream of the quorum. That also serves a node whose key is
// refused, to tell it why. For a callee whose key is unknown, it may return a quorum.Stranger.
func (d *Dialer) ConnectQuorum(ctx context.Context, e cluster.Endpoint) (net.Conn, error) {
	conn, _, err := d.connect(ctx, e)
	if errors.Is(err, nodekey.ErrRefused) {
		return conn, nil
	}
	if errors.Is(err, nodekey.ErrStranger) && conn != nil {
		return quorum.Stranger{Conn: conn, Why: err}, nil
	}
	// A listener without TLS hangs up. Its disk may be from before the cluster was secured.
	if c := d.Credentials; c != nil && c.UsesKey() && !c.HasShared() &&
		(errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
		address := net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
		if plain, dialErr := d.Dial(ctx, "tcp", address); dialErr == nil {
			return quorum.Stranger{Conn: plain, Why: err}, nil
		}
	}
	return conn, err
}

// connect may also return a connection with nodekey.ErrRefused and nodekey.ErrStranger.
func (d *Dialer) connect(ctx context.Context, e cluster.Endpoint) (net.Conn, time.Duration, error) {
	address := net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
	conn, err := d.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, 0, err
	}
	kind := config.Listener{Protocol: e.Protocol}
	if c := d.Credentials; c != nil && c.UsesKey() && kind.UsesTLS() {
		conn, err = d.logInWithKey(ctx, conn)
		unknown := errors.Is(err, nodekey.ErrRefused) || errors.Is(err, nodekey.ErrStranger)
		if !unknown || !c.HasShared() {
			return conn, 0, err
		}
		// One of the two has no key of its own yet.
		if conn != nil {
			conn.Close()
		}
		conn, err = d.Dial(ctx, "tcp", address)
		if err != nil {
			return nil, 0, err
		}
	}
	return login.Connect(ctx, d.Config(), &e, conn, d.ClientID)
}

func (d *Dialer) logInWithKey(ctx context.Context, conn net.Conn) (net.Conn, error) {
	timeout := time.Duration(d.Config().Int("connections.max.login.ms")) * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	secured, err := d.Credentials.Connect(ctx, conn)
	if secured == nil {
		return nil, err
	}
	return secured, err
}

// Broker returns the inter-broker endpoint of a registered broker.
func (d *Dialer) Broker(im *cluster.Image, id int32) (cluster.Endpoint, error) {
	if b := im.Broker(id); b != nil {
		for _, e := range b.Endpoints {
			if e.Host != "" && e.Name == d.Config().InterBrokerListener() {
				return e, nil
			}
		}
	}
	return cluster.Endpoint{}, fmt.Errorf("broker %d has no inter-broker listener: %w",
		id, kerr.BrokerNotAvailable)
}

// Voter returns the controller endpoint of a node.
func (d *Dialer) Voter(id int32) (cluster.Endpoint, error) {
	if d.Address != nil {
		return d.Controller(d.Address(id))
	}
	for _, v := range d.Config().Voters() {
		if v.ID == id {
			return d.Controller(v.Listener.Address())
		}
	}
	return cluster.Endpoint{}, fmt.Errorf("node %d is not in controller.quorum.voters", id)
}

// Controller returns the endpoint of the controller listener at an address.
func (d *Dialer) Controller(address string) (cluster.Endpoint, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return cluster.Endpoint{}, errors.New("the node has no known controller listener")
	}
	l := d.Config().ControllerEndpoint()
	if d.Open {
		l.Protocol = "PLAINTEXT"
	}
	n, err := strconv.ParseUint(port, 10, 16)
	return cluster.Endpoint{Name: l.Name, Host: host, Port: int32(n), Protocol: l.Protocol}, err
}

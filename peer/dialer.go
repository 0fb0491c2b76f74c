package peer

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/security/login"
)

// A Dialer opens secured connections. All fields are required.
type Dialer struct {
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	Config   func() *config.Broker
	ClientID string
}

// Connect returns a connection that is ready for requests. A lifetime other than 0 is that of its
// SASL session.
func (d *Dialer) Connect(
	ctx context.Context, e cluster.Endpoint,
) (conn net.Conn, lifetime time.Duration, err error) {
	conn, err = d.Dial(ctx, "tcp", net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))))
	if err != nil {
		return nil, 0, err
	}
	return login.Connect(ctx, d.Config(), &e, conn, d.ClientID)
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

// Voter returns the controller endpoint of a voter.
func (d *Dialer) Voter(id int32) (cluster.Endpoint, error) {
	for _, v := range d.Config().Voters() {
		if l := v.Listener; v.ID == id {
			return cluster.Endpoint{
				Name: l.Name, Host: l.Host, Port: l.Port, Protocol: l.Protocol,
			}, nil
		}
	}
	return cluster.Endpoint{}, fmt.Errorf("node %d is not in controller.quorum.voters", id)
}

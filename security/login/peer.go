package login

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/protocol"
	"oncelog/security/sasl"
	"oncelog/security/tlsconfig"
)

// Peer is like [Connect], but returns a client.
func Peer(
	ctx context.Context, cfg *config.Broker, e *cluster.Endpoint, conn net.Conn, clientID string,
) (client *protocol.Client, lifetime time.Duration, err error) {
	conn, lifetime, err = Connect(ctx, cfg, e, conn, clientID)
	if err != nil {
		return nil, 0, err
	}
	return protocol.NewClient(conn, clientID), lifetime, nil
}

// Connect secures conn, which leads to the endpoint e of another node, with this node's settings
// for the same listener. A lifetime other than 0 is that of the session. An error closes conn.
func Connect(
	ctx context.Context, cfg *config.Broker, e *cluster.Endpoint, conn net.Conn, clientID string,
) (secured net.Conn, lifetime time.Duration, err error) {
	timeout := time.Duration(cfg.Int("connections.max.login.ms")) * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	disarm := context.AfterFunc(ctx, func() { conn.Close() })
	kind := config.Listener{Protocol: e.Protocol}
	secured = conn
	if kind.UsesTLS() {
		secured, err = handshake(ctx, cfg.ForListener(e.Name), e.Host, conn)
	}
	if err == nil && kind.UsesSASL() {
		lifetime, err = logIn(ctx, static(cfg), e.Name, protocol.Lockstep(secured, clientID))
	}
	if !disarm() {
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, 0, err
	}
	return secured, lifetime, nil
}

func handshake(
	ctx context.Context, view *config.Broker, host string, conn net.Conn,
) (net.Conn, error) {
	props := map[string]string{}
	for _, d := range slices.Concat(config.BrokerDefs(), config.OwnDefs()) {
		if strings.HasPrefix(d.Name, "ssl.") && view.IsSet(d.Name) {
			props[d.Name] = view.String(d.Name)
		}
	}
	c, err := tlsconfig.Client(props)
	if err != nil {
		return conn, err
	}
	secured := tls.Client(conn, tlsconfig.ForHost(c, host))
	return secured, secured.HandshakeContext(ctx)
}

func logIn(
	ctx context.Context, cfg *config.Broker, listener string, conn kmsg.Requestor,
) (time.Duration, error) {
	mechanism := cfg.String("sasl.mechanism.inter.broker.protocol")
	isController := func(name string) bool { return strings.EqualFold(name, listener) }
	if slices.ContainsFunc(cfg.List("controller.listener.names"), isController) {
		mechanism = cfg.String("sasl.mechanism.controller.protocol")
	}
	props, err := sasl.PeerProperties(cfg, listener, mechanism)
	if err != nil {
		return 0, err
	}
	client, err := sasl.NewClient(props)
	if err != nil {
		return 0, err
	}
	return client.Login(ctx, conn)
}

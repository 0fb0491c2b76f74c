package login

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/protocol"
	"oncelog/security/sasl"
	"oncelog/security/tlsconfig"
)

// Peer secures conn, which leads to the endpoint e of another broker, with this broker's settings
// for the same listener. A lifetime other than 0 is that of the session. An error closes conn.
func Peer(
	ctx context.Context, cfg *config.Broker, e *cluster.Endpoint, conn net.Conn, clientID string,
) (client *protocol.Client, lifetime time.Duration, err error) {
	timeout := time.Duration(cfg.Int("connections.max.login.ms")) * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	kind := config.Listener{Protocol: e.Protocol}
	if kind.UsesTLS() {
		if conn, err = handshake(ctx, cfg.ForListener(e.Name), e.Host, conn); err != nil {
			conn.Close()
			return nil, 0, err
		}
	}
	client = protocol.NewClient(conn, clientID)
	if kind.UsesSASL() {
		if lifetime, err = logIn(ctx, static(cfg), e.Name, client); err != nil {
			client.Close()
			return nil, 0, err
		}
	}
	return client, lifetime, nil
}

func handshake(
	ctx context.Context, view *config.Broker, host string, conn net.Conn,
) (net.Conn, error) {
	props := map[string]string{}
	for _, d := range config.BrokerDefs() {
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
	ctx context.Context, cfg *config.Broker, listener string, conn *protocol.Client,
) (time.Duration, error) {
	mechanism := cfg.String("sasl.mechanism.inter.broker.protocol")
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

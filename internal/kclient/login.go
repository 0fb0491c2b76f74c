package kclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/security/sasl"
	"oncelog/security/tlsconfig"
)

// The software that a client names in ApiVersions. The version is that of the Kafka release whose
// tools these imitate.
const (
	SoftwareName = "oncelog-tools"
	KafkaVersion = "4.4.0"
)

// login is the immutable way in which a client secures its connections.
type login struct {
	protocol string
	tls      *tls.Config  // nil without TLS
	SASL     *sasl.Client // nil without SASL
}

// Login reads security.protocol and the keys that this protocol uses.
func (p *Properties) Login() login {
	l := login{
		protocol: p.Choice("security.protocol", "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"),
	}
	var tlsErr, saslErr error
	if strings.HasSuffix(l.protocol, "SSL") {
		l.tls, p.Warnings, tlsErr = tlsconfig.ClientWithWarnings(p.Family("ssl."))
	}
	if strings.HasPrefix(l.protocol, "SASL") {
		const fileKey = "java.security.auth.login.config"
		values := p.Family("sasl.")
		option := regexp.MustCompile(`-D` + fileKey + `=("[^"]+"|'[^']+'|\S+)`)
		if m := option.FindStringSubmatch(os.Getenv("KAFKA_OPTS")); m != nil {
			values[fileKey] = strings.Trim(m[1], `"'`)
		}
		l.SASL, saslErr = sasl.NewClient(values)
	}
	p.Err = cmp.Or(p.Err, tlsErr, saslErr)
	return l
}

// Family reads all keys with a prefix.
func (p *Properties) Family(prefix string) map[string]string {
	values := map[string]string{}
	for key := range p.Values {
		if strings.HasPrefix(key, prefix) {
			values[key] = strings.TrimSpace(p.Text(key, ""))
		}
	}
	return values
}

// secure adds TLS to a socket, if the protocol has it.
func (l login) secure(socket net.Conn, address string) net.Conn {
	if l.tls == nil {
		return socket
	}
	host, _, _ := net.SplitHostPort(address)
	return tls.Client(socket, tlsconfig.ForHost(l.tls, host))
}

// loginError returns an error if err is a rejected certificate or password, and otherwise nil. As
// in Kafka's clients, those are not retried.
func loginError(address string, err error) error {
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)),
		op != nil && op.Op == "remote error":
		return Failf("SSL handshake failed with %s: %v", address, err)
	case IsAny(err, kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism,
		kerr.IllegalSaslState):
		return err
	}
	return nil
}

// Open takes ownership of a socket and logs in on it.
func (c *Client) Open(ctx context.Context, socket net.Conn, address string) (*conn, error) {
	socket = c.login.secure(socket, address)
	opened := &conn{Client: protocol.NewClient(socket, c.clientID)}
	defer context.AfterFunc(ctx, func() { socket.Close() })() // ends a stalled TLS handshake
	err := opened.greet(ctx, c.login.SASL)
	if err == nil {
		return opened, nil
	}
	opened.Close()
	switch rejected := loginError(address, err); {
	case rejected != nil:
		return nil, rejected
	case opened.APIs != nil:
		return nil, networkError{fmt.Errorf("login at %s: %w", address, err)}
	case ctx.Err() != nil:
		err = fmt.Errorf("%w (it may be starting, or waiting for its voters)", ctx.Err())
	case c.login.tls == nil && c.login.SASL == nil:
		err = fmt.Errorf("%w (a secured broker needs --command-config)", err)
	}
	return nil, networkError{fmt.Errorf("%s does not respond as a %s Kafka listener: %w",
		address, c.login.protocol, err)}
}

func (c *conn) greet(ctx context.Context, user *sasl.Client) error {
	req := kmsg.ApiVersionsRequest{
		Version: 3, ClientSoftwareName: SoftwareName, ClientSoftwareVersion: KafkaVersion,
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	c.APIs = resp.ApiKeys
	if err := CodeError(resp.ErrorCode, nil); err != nil || user == nil {
		return err
	}
	start := time.Now()
	lifetime, err := user.Login(ctx, c)
	if lifetime > 0 {
		c.expiry = start.Add(lifetime - lifetime/5)
	}
	return err
}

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

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/connection"
	"oncelog/protocol"
)

// The software that a client names in ApiVersions. The version is that of the Kafka release whose
// tools these imitate.
const (
	SoftwareName = "oncelog-tools"
	KafkaVersion = "4.4.0"
)

// Login reads security.protocol and the keys that this protocol uses.
func (p *Properties) Login() connection.Login {
	protocol := p.Choice("security.protocol", connection.Protocols...)
	l, err := connection.ReadLogin(protocol, func(prefix string) map[string]string {
		const fileKey = "java.security.auth.login.config"
		values := p.Family(prefix)
		option := regexp.MustCompile(`-D` + fileKey + `=("[^"]+"|'[^']+'|\S+)`)
		if m := option.FindStringSubmatch(os.Getenv("KAFKA_OPTS")); m != nil && prefix == "sasl." {
			values[fileKey] = strings.Trim(m[1], `"'`)
		}
		return values
	})
	p.Warnings = l.Warnings
	p.Err = cmp.Or(p.Err, err)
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
	socket = c.login.Secure(socket, address)
	opened := &conn{Client: protocol.NewClient(socket, c.clientID)}
	defer context.AfterFunc(ctx, func() { socket.Close() })() // ends a stalled TLS handshake
	var err error
	opened.Session, err = c.login.Greet(ctx, opened, kmsg.ApiVersionsRequest{
		Version: 3, ClientSoftwareName: SoftwareName, ClientSoftwareVersion: KafkaVersion,
	})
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
	case c.login.TLS == nil && c.login.SASL == nil:
		err = fmt.Errorf("%w (a secured broker needs --command-config)", err)
	}
	return nil, networkError{fmt.Errorf("%s does not respond as a %s Kafka listener: %w",
		address, c.login.Protocol, err)}
}

package nodekey

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
)

const applicationProtocol = "oncelog-node"

// The errors of [Key.Connect].
var (
	ErrStranger = errors.New("it has no key of this cluster")
	ErrRefused  = errors.New("it does not know this node's key")
)

// The verdicts.
const (
	refused = iota
	admitted
)

func (k *Key) config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{applicationProtocol},
		Certificates: []tls.Certificate{{Certificate: k.chain, PrivateKey: k.private}},
		// TLS proves that the peer has its key. Pins.Admit takes the place of the other checks.
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert,
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}
}

// ServerConfig returns the configuration for a node that calls, or nil for any other client.
func (k *Key) ServerConfig(hello *tls.ClientHelloInfo) *tls.Config {
	if !slices.Contains(hello.SupportedProtos, applicationProtocol) {
		return nil
	}
	return k.config()
}

// Accept follows a handshake with a result of ServerConfig. It reports whether the caller is a
// node, and tells the caller.
func (p Pins) Accept(conn *tls.Conn) (bool, error) {
	verdict := []byte{refused}
	if p.Admit(conn.ConnectionState().PeerCertificates) {
		verdict[0] = admitted
	}
	_, err := conn.Write(verdict)
	return verdict[0] == admitted, err
}

// Connect logs in at a node. With ErrRefused, the callee is a node. The connection is also returned
// with that error and with ErrStranger. Any other error closes socket.
func (k *Key) Connect(ctx context.Context, socket net.Conn, p Pins) (*tls.Conn, error) {
	disarm := context.AfterFunc(ctx, func() { socket.Close() })
	conn := tls.Client(socket, k.config())
	err := greet(conn, p)
	if !disarm() {
		err = ctx.Err()
	}
	if err != nil && err != ErrRefused && err != ErrStranger {
		socket.Close()
		return nil, err
	}
	return conn, err
}

func greet(conn *tls.Conn, p Pins) error {
	if err := conn.Handshake(); err != nil {
		return err
	}
	state := conn.ConnectionState()
	if state.NegotiatedProtocol != applicationProtocol {
		return ErrStranger
	}
	var verdict [1]byte
	_, err := io.ReadFull(conn, verdict[:])
	switch {
	case err != nil:
		return err
	case !p.Admit(state.PeerCertificates):
		return ErrStranger
	case verdict[0] != admitted:
		return ErrRefused
	}
	return nil
}

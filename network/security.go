package network

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TLS secures the connections of a listener. Its methods are called concurrently.
type TLS interface {
	Config() *tls.Config

	// Principal returns the identity of the peer of a completed handshake.
	Principal(tls.ConnectionState) (string, error)
}

// SASL describes how the clients of a listener log in. It is immutable.
type SASL struct {
	Mechanisms    []string
	MaxFrameBytes int64 // sasl.server.max.receive.size

	// Start begins a login with one of Mechanisms. It is called concurrently.
	Start func(mechanism string, reauthentication bool) LoginStep
}

// A LoginStep answers the client's next message. A login ends with an identity or a failure.
// A reply that comes with a failure is sent first, and the client acknowledges it (RFC 7628).
type LoginStep func(ctx context.Context, message []byte) ([]byte, *Identity, *LoginFailure)

// An Identity is the result of a login.
type Identity struct {
	Principal       string
	DelegationToken bool
	Lifetime        time.Duration // of the session; 0 means that it does not end
	Credential      Credential    // may be nil
}

// A Credential is what a connection has logged in with. Once it is not valid,
// [Service.CloseWithdrawn] closes the connection.
type Credential interface {
	// Valid is called concurrently, and must not block.
	Valid() bool
}

// A LoginFailure is a refused login.
type LoginFailure struct {
	Message string // for the client
	Cause   error  // for the log
}

// LoginOptions apply to the listeners that have TLS or SASL, which require all of them.
type LoginOptions struct {
	Timeout      time.Duration // connections.max.login.ms
	FailureDelay time.Duration // connection.failed.authentication.delay.ms
	MaxPending   int           // max.unauthenticated.connections

	// LoggedIn, if not nil, is called for each SASL login, with the client's address.
	LoggedIn func(Credential, string)

	// ErrorResponse returns the response, or nil, that fails a whole request with a code.
	ErrorResponse func(req kmsg.Request, code int16) kmsg.Response
}

package connection

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security/sasl"
	"oncelog/security/tlsconfig"
)

// Protocols are the values of security.protocol. The first is the default.
var Protocols = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// ParseServers returns the addresses in a value of bootstrap.servers, without their schemes. If an
// entry is not HOST:PORT, it also returns the first such entry.
func ParseServers(list string) (addresses []string, invalid string) {
	for entry := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		address := entry
		if _, rest, ok := strings.Cut(entry, "://"); ok {
			address = rest
		}
		_, port, _ := net.SplitHostPort(address)
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			invalid = cmp.Or(invalid, address, entry)
		}
		addresses = append(addresses, address)
	}
	return addresses, invalid
}

// A Login is how a client secures its connections. It is immutable.
type Login struct {
	Protocol string
	TLS      *tls.Config  // nil without TLS
	SASL     *sasl.Client // nil without SASL
	Warnings []string     // about the properties for TLS that were skipped
}

// ReadLogin returns the login for a value of security.protocol, in any case. family returns the
// properties whose keys have a prefix. It is called only for the families that the protocol uses.
func ReadLogin(protocol string, family func(prefix string) map[string]string) (Login, error) {
	l := Login{Protocol: strings.ToUpper(cmp.Or(protocol, Protocols[0]))}
	if !slices.Contains(Protocols, l.Protocol) {
		return l, errors.New("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
	}
	var tlsErr, saslErr error
	if strings.HasSuffix(l.Protocol, "SSL") {
		l.TLS, l.Warnings, tlsErr = tlsconfig.ClientWithWarnings(family("ssl."))
	}
	if strings.HasPrefix(l.Protocol, "SASL") {
		l.SASL, saslErr = sasl.NewClient(family("sasl."))
	}
	return l, cmp.Or(tlsErr, saslErr)
}

// Secure adds TLS to a socket, if the protocol has it.
func (l Login) Secure(socket net.Conn, address string) net.Conn {
	if l.TLS == nil {
		return socket
	}
	host, _, _ := net.SplitHostPort(address)
	return tls.Client(socket, tlsconfig.ForHost(l.TLS, host))
}

// A Session is what a client has learned when it opened a connection.
type Session struct {
	APIs   []kmsg.ApiVersionsResponseApiKey // nil if the broker has not answered
	expiry time.Time                        // shortly before the SASL session ends, or zero
}

// Greet sends hello on a new connection, and then logs in. If only the login fails, the session has
// the broker's APIs.
func (l Login) Greet(
	ctx context.Context, conn kmsg.Requestor, hello kmsg.ApiVersionsRequest,
) (Session, error) {
	resp, err := hello.RequestWith(ctx, conn)
	if err != nil {
		return Session{}, err
	}
	s := Session{APIs: resp.ApiKeys}
	if resp.ErrorCode != 0 {
		return s, fmt.Errorf("ApiVersions: %w", kerr.ErrorForCode(resp.ErrorCode))
	}
	if l.SASL == nil {
		return s, nil
	}
	start := time.Now()
	lifetime, err := l.SASL.Login(ctx, conn)
	if lifetime > 0 {
		s.expiry = start.Add(lifetime - lifetime/4)
	}
	return s, err
}

// Expired reports whether the connection must be replaced, because its SASL session ends soon.
func (s Session) Expired() bool { return !s.expiry.IsZero() && !time.Now().Before(s.expiry) }

// Negotiate sets req to the highest version from first to last that the broker supports. It reports
// whether there is such a version.
func (s Session) Negotiate(req kmsg.Request, first, last int16) bool {
	for _, api := range s.APIs {
		version := min(api.MaxVersion, req.MaxVersion(), last)
		if api.ApiKey == req.Key() && version >= max(api.MinVersion, first) {
			req.SetVersion(version)
			return true
		}
	}
	return false
}

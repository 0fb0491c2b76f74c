package doctor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol"
	"oncelog/protocol/report"
)

const (
	clientID       = "oncelog-doctor"
	attemptTimeout = 3 * time.Second
)

// A Network opens connections, like [net.Dialer.DialContext].
type Network func(ctx context.Context, network, address string) (net.Conn, error)

// An Outcome is the result of an Attempt.
type Outcome int

// The outcomes of an attempt.
const (
	Confirmed   Outcome = iota // the node itself answered
	Unconfirmed                // TLS asks for a client certificate, so no request was sent
	Unresolved
	Unreachable
	Foreign   // what answered is not a broker of this release
	OtherNode // another node or another cluster answered
)

// An Attempt is one connection to an advertised address.
type Attempt struct {
	Node int32
	report.HostListener
	Ours bool // the caller uses this listener

	Outcome  Outcome
	Error    string
	Mismatch bool // the certificate does not name the host
}

func (a Attempt) address() string { return joinAddress(a.Host, a.Port) }

func joinAddress(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

func (n Network) tryAll(ctx context.Context, clusterID string, attempts []Attempt) []Attempt {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i := range attempts {
		wg.Go(func() {
			a := &attempts[i]
			var err error
			a.Outcome, err = n.try(ctx, clusterID, a)
			if err != nil {
				a.Error = rootCause(err)
			}
		})
	}
	wg.Wait()
	return attempts
}

// try sends the id of the expected node in ApiVersions (KIP-1242), which needs no login.
func (n Network) try(ctx context.Context, clusterID string, a *Attempt) (Outcome, error) {
	conn, err := n(ctx, "tcp", a.address())
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return Unresolved, err
	}
	if err != nil {
		return Unreachable, err
	}
	defer conn.Close()
	failed := Foreign
	if strings.HasSuffix(a.Protocol, "SSL") {
		secure := tls.Client(conn, &tls.Config{
			// Clients have their own trust stores, and nothing secret is sent.
			ServerName: a.Host, InsecureSkipVerify: true,
			VerifyConnection: func(s tls.ConnectionState) error {
				a.Mismatch = !names(s.PeerCertificates[0], a.Host)
				return nil
			},
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				failed = Unconfirmed
				return new(tls.Certificate), nil
			},
		})
		if err := secure.HandshakeContext(ctx); err != nil {
			return failed, err
		}
		conn = secure
	}
	client := protocol.NewClient(conn, clientID)
	defer client.Close()
	req := versionsRequest(5)
	req.ClusterID = &clusterID
	req.NodeID = a.Node
	resp, err := req.RequestWith(ctx, client)
	switch {
	case err != nil:
		return failed, err
	case resp.ErrorCode == kerr.RebootstrapRequired.Code:
		return OtherNode, nil
	case resp.ErrorCode != 0:
		return Foreign, errors.New(kerr.TypedErrorForCode(resp.ErrorCode).Message)
	}
	return Confirmed, nil
}

// names also accepts the common name, as Java and librdkafka do.
func names(c *x509.Certificate, host string) bool {
	return c.VerifyHostname(host) == nil ||
		len(c.DNSNames) == 0 && strings.EqualFold(c.Subject.CommonName, host)
}

// rootCause omits the addresses, which the finding has already.
func rootCause(err error) string {
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return dns.Err
	}
	if errors.Is(err, context.DeadlineExceeded) || os.IsTimeout(err) {
		return "no answer in " + attemptTimeout.String()
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err.Error()
}

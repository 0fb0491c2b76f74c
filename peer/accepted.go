package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
)

// acceptTimeout limits the wait for a node that is down or still starting.
const acceptTimeout = time.Second

// CheckAccepted returns an error if the settings keep this node from replicating: an attempt on the
// inter-broker listener is refused, and none with another node succeeds. The node's own listener
// stands in for nodes that have not started, and shows whether its own certificate is valid.
func (d *Dialer) CheckAccepted(ctx context.Context, im *cluster.Image) error {
	ctx, cancel := context.WithTimeout(ctx, acceptTimeout)
	defer cancel()
	brokers := im.Brokers()
	own := d.Config().NodeID()
	errs := make([]error, len(brokers))
	var attempts sync.WaitGroup // none is cut short, which its node would log as a failed login
	for i, b := range brokers {
		attempts.Go(func() { errs[i] = d.try(ctx, im, b.ID) })
	}
	attempts.Wait()
	accepted := false
	for i, err := range errs {
		accepted = accepted || err == nil && brokers[i].ID != own
	}
	for i, err := range errs {
		// A truststore may lack the node's own certificate, but no node accepts a wrong name.
		invalid := brokers[i].ID == own && (errors.As(err, new(x509.HostnameError)) ||
			errors.As(err, new(x509.CertificateInvalidError)))
		if invalid || isRefusal(err) && !accepted {
			return fmt.Errorf("node %d: %w", brokers[i].ID, err)
		}
	}
	return nil
}

// try connects to a node, and sends an empty request that needs CLUSTER_ACTION.
func (d *Dialer) try(ctx context.Context, im *cluster.Image, id int32) error {
	e, err := d.Broker(im, id)
	if err != nil {
		return err
	}
	conn, _, err := d.ConnectNode(ctx, id, e)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	req := kmsg.AddPartitionsToTxnRequest{Version: 4}
	resp, err := req.RequestWith(ctx, protocol.Lockstep(conn, d.ClientID))
	if err == nil && resp.ErrorCode == kerr.ClusterAuthorizationFailed.Code {
		return errNotAuthorized
	}
	return err
}

var errNotAuthorized = errors.New(
	"this node's principal lacks CLUSTER_ACTION: add it to super.users")

// isRefusal reports whether a connection has failed for its certificate, login or rights.
func isRefusal(err error) bool {
	op, _ := errors.AsType[*net.OpError](err)
	return op != nil && op.Op == "remote error" || errors.Is(err, errNotAuthorized) ||
		errors.As(err, new(*tls.CertificateVerificationError)) ||
		errors.As(err, new(tls.RecordHeaderError)) ||
		errors.Is(err, kerr.SaslAuthenticationFailed) ||
		errors.Is(err, kerr.UnsupportedSaslMechanism)
}

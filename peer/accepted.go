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
	"oncelog/internal/nodekey"
	"oncelog/protocol"
)

const (
	// acceptTimeout limits the wait for a node that is down or still starting.
	acceptTimeout = time.Second
	// ownAcceptTimeout limits the wait for the node's own listener, which is known to serve.
	ownAcceptTimeout = 10 * time.Second
)

// CheckAccepted returns an error if the settings keep this node from replicating: an attempt on the
// inter-broker listener is refused, and none with another node succeeds. The node's own listener
// stands in for nodes that have not started, and shows whether its own certificate is valid.
func (d *Dialer) CheckAccepted(ctx context.Context, im *cluster.Image) error {
	var ids []int32
	for _, b := range im.Brokers() {
		ids = append(ids, b.ID)
	}
	return checkAccepted(ctx, d.Config().NodeID(), ids, func(ctx context.Context, id int32) error {
		return d.try(ctx, im, id)
	})
}

func checkAccepted(
	ctx context.Context, own int32, ids []int32, try func(context.Context, int32) error,
) error {
	attempt := func(id int32, timeout time.Duration) (late bool, err error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err = try(ctx, id)
		return err != nil && ctx.Err() != nil, err
	}
	errs := make([]error, len(ids))
	var attempts sync.WaitGroup // none is cut short, which its node would log as a failed login
	for i, id := range ids {
		attempts.Go(func() {
			late, err := attempt(id, acceptTimeout)
			// On a busy machine all attempts may be late, and silence is no acceptance. But a node
			// need not be able to reach its own advertised address.
			if late && id == own && !isUnreachable(err) {
				_, err = attempt(id, ownAcceptTimeout)
			}
			errs[i] = err
		})
	}
	attempts.Wait()
	accepted := false
	for i, err := range errs {
		accepted = accepted || err == nil && ids[i] != own
	}
	for i, err := range errs {
		// A truststore may lack the node's own certificate, but no node accepts a wrong name.
		invalid := ids[i] == own && (errors.As(err, new(x509.HostnameError)) ||
			errors.As(err, new(x509.CertificateInvalidError)))
		if invalid || isRefusal(err) && !accepted {
			return fmt.Errorf("node %d: %w", ids[i], err)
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

func isUnreachable(err error) bool {
	op, _ := errors.AsType[*net.OpError](err)
	return op != nil && op.Op == "dial"
}

// isRefusal reports whether a connection has failed for its certificate, login or rights.
func isRefusal(err error) bool {
	op, _ := errors.AsType[*net.OpError](err)
	return op != nil && op.Op == "remote error" || errors.Is(err, errNotAuthorized) ||
		errors.As(err, new(*tls.CertificateVerificationError)) ||
		errors.As(err, new(tls.RecordHeaderError)) ||
		errors.Is(err, kerr.SaslAuthenticationFailed) || errors.Is(err, nodekey.ErrRefused) ||
		errors.Is(err, kerr.UnsupportedSaslMechanism)
}

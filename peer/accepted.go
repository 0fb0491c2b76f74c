package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
)

// acceptTimeout limits the wait for a node that is down or still starting.
const acceptTimeout = time.Second

// CheckAccepted returns an error if the settings keep this node from replicating: a handshake on
// the inter-broker listener is refused, and none with another node succeeds. The node's own
// listener stands in for nodes that have not started.
func (d *Dialer) CheckAccepted(ctx context.Context, im *cluster.Image) error {
	ctx, cancel := context.WithTimeout(ctx, acceptTimeout)
	defer cancel()
	brokers := im.Brokers()
	refusals := make([]error, len(brokers))
	accepted := make(chan bool, len(brokers)) // never full
	var attempts sync.WaitGroup
	for i, b := range brokers {
		attempts.Go(func() {
			e, err := d.Broker(im, b.ID)
			if err != nil {
				return
			}
			conn, _, err := d.ConnectNode(ctx, b.ID, e)
			if isRefusal(err) {
				refusals[i] = fmt.Errorf("node %d on the listener %s: %w", b.ID, e.Name, err)
			} else if err == nil {
				conn.Close()
				if b.ID != d.Config().NodeID() {
					accepted <- true
					cancel()
				}
			}
		})
	}
	attempts.Wait()
	for _, err := range refusals {
		if err != nil && len(accepted) == 0 {
			return err
		}
	}
	return nil
}

// isRefusal reports whether a connection has failed for its certificate or its login.
func isRefusal(err error) bool {
	op, _ := errors.AsType[*net.OpError](err)
	return op != nil && op.Op == "remote error" ||
		errors.As(err, new(*tls.CertificateVerificationError)) ||
		errors.As(err, new(tls.RecordHeaderError)) ||
		errors.Is(err, kerr.SaslAuthenticationFailed) ||
		errors.Is(err, kerr.UnsupportedSaslMechanism)
}

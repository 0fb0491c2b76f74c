package adminapi

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/membership"
	"oncelog/network"
	"oncelog/reconcile"
	"oncelog/server/internal/handler"
)

// A ControllerClient submits metadata changes and waits for them to take effect on this node.
type ControllerClient struct {
	*cluster.Controller
	Link       *membership.Link
	Reconciler *reconcile.Reconciler // set before any request is served, except forwarded ones
	Log        *slog.Logger

	// Context is canceled when the server stops. A client that disconnects does not cancel its
	// change.
	Context context.Context
}

// awaitApplied blocks until the current image is in effect: created topics accept writes, and
// deleted ones are gone. If ctx is done first, the reconciler continues in the background.
func (c *ControllerClient) awaitApplied(ctx context.Context) {
	if c.Reconciler == nil { // the node has no broker
		return
	}
	if err := c.Reconciler.Await(ctx, c.Image().Index); errors.Is(err, context.DeadlineExceeded) {
		c.Log.Warn("timed out waiting for a metadata change to take effect",
			slog.Int64("index", c.Image().Index))
	}
}

// decide returns the active controller's response to req. op is its handler, which is called if
// that is this node, or to report a timeout.
func decide[Req kmsg.Request, Resp kmsg.Response](
	ctx context.Context, c *ControllerClient, from membership.Client,
	op func(context.Context, Req) Resp, req Req,
) Resp {
	if resp, _ := c.Link.Forward(ctx, from, req); resp != nil {
		return resp.(Resp)
	}
	return op(ctx, req)
}

// changeMetadata has the active controller handle req with its method op. As in Kafka, a request to
// a controller listener is not passed on. If changed reports true for the response, it also waits
// for the change to take effect. The timeout covers both steps.
func changeMetadata[Req kmsg.Request, Resp kmsg.Response](
	c *ControllerClient, r *network.Request, timeout time.Duration,
	op func(context.Context, Req) Resp, req Req, changed func(Resp) bool,
) (resp Resp) {
	ctx, cancel := context.WithTimeout(c.Context, timeout)
	defer cancel()
	if r.Session.Listener.Controller {
		resp = op(ctx, req)
	} else {
		resp = decide(ctx, c, handler.SenderOf(r), op, req)
	}
	if t, ok := any(resp).(kmsg.ThrottleResponse); ok { // by the controller's mutation quota
		millis, _ := t.Throttle()
		r.Mute(time.Duration(millis) * time.Millisecond)
	}
	if changed(resp) && !r.Session.IsForwarded() {
		c.awaitApplied(ctx)
	}
	return resp
}

// forward responds with the result of the controller method op, without waiting for the reconciler.
func forward[Req kmsg.Request, Resp kmsg.Response](
	h *Handler, r *network.Request, op func(context.Context, Req) Resp, req Req,
) network.Pending {
	never := func(Resp) bool { return false }
	return network.Respond(changeMetadata(h.Controller, r, h.RequestTimeout(), op, req, never))
}

// Bounds on a client's timeout for a metadata change. A change in progress commits even after the
// timeout, so the minimum usually lets the client learn the outcome.
const (
	minAdminTimeout = 100 * time.Millisecond
	maxAdminTimeout = 2 * time.Minute
)

func adminTimeout(timeoutMillis int32) time.Duration {
	return min(max(time.Duration(timeoutMillis)*time.Millisecond, minAdminTimeout), maxAdminTimeout)
}

// topicTimeout is adminTimeout for a change of topics. Without a positive timeout, the controller
// changes nothing, but still chooses the error.
func (h *Handler) topicTimeout(timeoutMillis int32) time.Duration {
	if timeoutMillis <= 0 {
		return h.RequestTimeout()
	}
	return adminTimeout(timeoutMillis)
}

package server

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/loglevel"
	"oncelog/network"
	"oncelog/quota"
	"oncelog/security/access"
	"oncelog/server/internal/handler"
	"oncelog/tracing"
)

// An api is one row of the API table. It is immutable while requests are served.
type api struct {
	key      int16
	min, max int16 // supported versions
	flags    apiFlags
	guard    *access.Guard // nil if requests need neither authorization nor an audit
	handle   func(*network.Request) network.Pending
}

type apiFlags uint8

const (
	blocks       apiFlags = 1 << iota // the handler may block without calling Request.WillBlock
	zeroCopy                          // see network.Route.ZeroCopy
	onController                      // also served on controller listeners, for admin tools
	forwarded                         // like onController, and accepted in an Envelope
	betweenNodes                      // only on controller listeners, and from the start
	greeting                          // precedes other requests, so it is served from the start
	ifTelemetry                       // advertised only while a subscription requests metrics
	advertiseV0                       // advertised from version 0, regardless of min
)

// serve returns the row for a handler. The handler's request type determines the API key.
func serve[Req kmsg.Request](
	handler func(*network.Request, Req) network.Pending,
	minVersion, maxVersion int16, flags apiFlags,
) *api {
	var req Req
	return &api{
		key: req.Key(), min: minVersion, max: maxVersion, flags: flags,
		handle: func(r *network.Request) network.Pending { return handler(r, r.Body.(Req)) },
	}
}

func (a *api) has(flag apiFlags) bool { return a.flags&flag != 0 }

func (a *api) servedOn(l *network.Listener) bool {
	if l.Controller {
		return a.has(onController | forwarded | betweenNodes)
	}
	return !a.has(betweenNodes)
}

// An apiTable is indexed by API key. Unsupported keys are nil.
type apiTable []*api

// lookup returns the row of any key, or nil.
func (t apiTable) lookup(key int16) *api {
	if key < 0 || int(key) >= len(t) {
		return nil
	}
	return t[key]
}

// all yields the supported APIs in key order.
func (t apiTable) all(yield func(*api) bool) {
	for _, a := range t {
		if a != nil && !yield(a) {
			return
		}
	}
}

// guard returns a new guard, after placing it in front of the APIs that need it.
func (t apiTable) guard(o Options, n *handler.Node, loggers *loglevel.Registry) *access.Guard {
	g := access.New(access.Options{
		Config: o.Config, Image: n.Image, Registerer: o.Registry,
		DecisionLog: loggers.Logger(loglevel.Authorizer),
		AuditLog:    loggers.Logger(loglevel.Audit),
	})
	for a := range t.all {
		if g.Guards(a.key) {
			a.guard = g
		}
	}
	return g
}

// A dispatcher implements network.Handler with an API table.
type dispatcher struct {
	apis    apiTable
	latency []prometheus.Observer // by API key
	loggers *loglevel.Registry
	quotas  *quota.Manager
	tracer  *tracing.Tracer
	ready   *atomic.Bool // all handlers are wired, and the image has the cluster's ACLs
}

func (d *dispatcher) Route(s *network.Session, key, version int16) (network.Route, error) {
	a := d.apis.lookup(key)
	switch {
	case a == nil || !a.servedOn(s.Listener):
		return network.Route{}, fmt.Errorf("API key %d is not served", key)
	case s.Listener.Controller && !d.ready.Load() && !a.has(betweenNodes|greeting):
		return network.Route{}, errors.New("the node is not ready")
	case version >= a.min && version <= a.max:
		return network.Route{MayBlock: a.has(blocks), ZeroCopy: a.has(zeroCopy)}, nil
	case key == apiVersionsKey:
		return network.Route{Response: unsupportedApiVersions(a)}, nil
	}
	return network.Route{}, fmt.Errorf("%s v%d is not served", kmsg.NameForKey(key), version)
}

// Handle applies quotas around authorization, so that denied requests count too.
func (d *dispatcher) Handle(r *network.Request) network.Pending {
	return d.quotas.Handle(r, d.handle)
}

func (d *dispatcher) handle(r *network.Request) network.Pending {
	a := d.apis[r.Header.Key]
	if a.guard != nil {
		return a.guard.Handle(r, a.handle)
	}
	return a.handle(r)
}

func (*dispatcher) InternalError(r *network.Request) kmsg.Response {
	return handler.ErrorResponse(r.Body, kerr.UnknownServerError.Code)
}

func (d *dispatcher) Completed(r *network.Request) {
	h, took := &r.Header, time.Since(r.Received)
	d.latency[h.Key].Observe(took.Seconds())
	d.tracer.Completed(r, took)
	if d.loggers.Enabled(loglevel.Requests, slog.LevelDebug) {
		d.loggers.Logger(loglevel.Requests).Debug("request", "api", kmsg.NameForKey(h.Key),
			"version", h.Version, "correlation", h.CorrelationID, "clientId", h.ClientID,
			"client", r.Session.RemoteAddr.String(), "took", took)
	}
}

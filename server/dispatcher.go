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
	"oncelog/server/internal/container"
	"oncelog/server/internal/handler"
	"oncelog/tracing"
)

// A dispatcher implements network.Handler with an API table.
type dispatcher struct {
	apis     apiTable
	latency  []prometheus.Observer // by API key
	loggers  *loglevel.Registry
	quotas   *quota.Manager
	tracer   *tracing.Tracer
	monitor  *container.Monitor
	ready    *atomic.Bool        // all handlers are wired, and the image has the cluster's ACLs
	produced func(time.Duration) // may be nil
	hold     *clientHold
}

func (d *dispatcher) Route(s *network.Session, key, version int16) (network.Route, error) {
	a := d.apis.lookup(key)
	switch {
	case a == nil || !a.servedOn(s.Listener):
		return network.Route{}, fmt.Errorf("API key %d is not served", key)
	case s.Listener.Controller && !d.ready.Load() && !a.has(betweenNodes|negotiation):
		return network.Route{}, errors.New("the node is not ready")
	case d.hold.turnsAway(s) && !a.has(negotiation):
		return network.Route{}, errHeld
	case a.supports(version):
		return network.Route{MayBlock: a.has(blocks), ZeroCopy: a.has(zeroCopy)}, nil
	case key == kmsg.ApiVersions.Int16():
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
	if a.carriesOperation(r) {
		return a.operations.Serve(r)
	}
	if a.guard != nil {
		return a.guard.Handle(r, a.handle)
	}
	return a.handle(r)
}

func (*dispatcher) InternalError(r *network.Request) kmsg.Response {
	return handler.ErrorResponse(r.Body, kerr.UnknownServerError.Code)
}

func (d *dispatcher) Completed(r *network.Request) {
	h := &r.Header
	took := time.Since(r.Received)
	d.latency[h.Key].Observe(took.Seconds())
	if d.produced != nil && h.Key == kmsg.Produce.Int16() {
		d.produced(took)
	}
	d.tracer.Completed(r, took)
	d.monitor.Completed(r)
	if d.loggers.Enabled(loglevel.Requests, slog.LevelDebug) {
		d.loggers.Logger(loglevel.Requests).Debug("request", "api", kmsg.NameForKey(h.Key),
			"version", h.Version, "correlation", h.CorrelationID, "clientId", h.ClientID,
			"client", r.Session.RemoteAddr.String(), "took", took)
	}
}

// observed returns a handler that shows each request to observe, if that is not nil.
func observed(h network.Handler, observe func(*network.Request)) network.Handler {
	if observe == nil {
		return h
	}
	return observedHandler{h, observe}
}

type observedHandler struct {
	network.Handler
	observe func(*network.Request)
}

func (o observedHandler) Handle(r *network.Request) network.Pending {
	o.observe(r)
	return o.Handler.Handle(r)
}

package server

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/loglevel"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/security/access"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

// An api is one row of the API table. It is immutable while requests are served.
type api struct {
	key      int16
	min, max int16 // supported versions
	flags    apiFlags
	guard    *access.Guard // nil if requests need neither authorization nor an audit
	handle   func(*network.Request) network.Pending
	// operations, if not nil, serves the requests that carry one of our own operations.
	operations *control.Table
}

type apiFlags uint16

const (
	blocks       apiFlags = 1 << iota // the handler may block without calling Request.WillBlock
	zeroCopy                          // see network.Route.ZeroCopy
	onController                      // also served on controller listeners, for admin tools
	forwarded                         // like onController, and accepted in an Envelope
	betweenNodes                      // only on controller listeners, even during startup
	negotiation                       // opens a connection, so it is served during startup
	ifTelemetry                       // advertised only while a subscription requests metrics
	advertiseV0                       // advertised from version 0, regardless of min
	unlisted                          // never advertised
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

// carriesOperation reports whether r is for the table of operations, which has its own access
// rules.
func (a *api) carriesOperation(r *network.Request) bool {
	return a.operations != nil && control.Carries(r.Body)
}

// handleForwarded serves a request that another node has authorized.
func (a *api) handleForwarded(r *network.Request) network.Pending {
	if a.carriesOperation(r) {
		return a.operations.Serve(r)
	}
	return a.handle(r)
}

func (a *api) supports(version int16) bool { return version >= a.min && version <= a.max }

func (a *api) servedOn(l *network.Listener) bool {
	if l.Controller {
		return a.has(onController | forwarded | betweenNodes)
	}
	return !a.has(betweenNodes)
}

// An apiTable is indexed by API key. Unsupported keys are nil.
type apiTable []*api

// lookup returns the row of key, or nil if key is unsupported or out of range.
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

// advertised returns the APIs that ApiVersions lists on a listener.
func (t apiTable) advertised(
	l *network.Listener, withTelemetry bool,
) []kmsg.ApiVersionsResponseApiKey {
	var keys []kmsg.ApiVersionsResponseApiKey
	for a := range t.all {
		if a.servedOn(l) && !a.has(unlisted) && (withTelemetry || !a.has(ifTelemetry)) {
			keys = append(keys, advertisedVersions(a))
		}
	}
	return keys
}

func advertisedVersions(a *api) kmsg.ApiVersionsResponseApiKey {
	k := kmsg.ApiVersionsResponseApiKey{ApiKey: a.key, MinVersion: a.min, MaxVersion: a.max}
	if a.has(advertiseV0) {
		k.MinVersion = 0
	}
	return k
}

// unsupportedApiVersions returns the response to an unsupported version of ApiVersions, whose row
// is a.
func unsupportedApiVersions(a *api) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.ErrorCode = kerr.UnsupportedVersion.Code
	resp.ApiKeys = append(resp.ApiKeys, advertisedVersions(a))
	return resp
}

// forwarded returns the handler for a request in an Envelope.
func (t apiTable) forwarded(
	h protocol.RequestHeader,
) (func(*network.Request) network.Pending, error) {
	a := t.lookup(h.Key)
	if a == nil || !a.has(forwarded) {
		return nil, kerr.InvalidRequest
	}
	if !a.supports(h.Version) {
		return nil, kerr.UnsupportedVersion
	}
	return a.handleForwarded, nil
}

// serves reports whether a listener serves a request.
func (t apiTable) serves(l *network.Listener, h protocol.RequestHeader) bool {
	a := t.lookup(h.Key)
	return a != nil && a.servedOn(l) && a.supports(h.Version)
}

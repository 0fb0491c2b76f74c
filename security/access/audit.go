package access

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/network"
)

const auditMessage = "audit"

// An auditor takes a shallow copy of a request. The returned function logs the requested changes
// with their outcomes.
type auditor func(kmsg.Request) func(trail, kmsg.Response)

// audited adapts a function that takes the typed request and response.
func audited[Req, Resp any](log func(trail, *Req, *Resp)) auditor {
	return func(body kmsg.Request) func(trail, kmsg.Response) {
		req := *any(body).(*Req)
		return func(t trail, resp kmsg.Response) {
			typed, ok := any(resp).(*Resp)
			if !ok {
				typed = new(Resp)
			}
			log(t, &req, typed)
		}
	}
}

func (g *Guard) handleAudited(r *network.Request, next Handler, audit auditor) network.Pending {
	ctx := r.Context()
	t := trail{g: g, client: clientOf(r)}
	logAll := audit(r.Body)
	var responded bool
	var stop func() bool // set if the handler waits
	pending := g.authorize(r, next).Then(func(resp kmsg.Response) kmsg.Response {
		responded = true
		if (stop == nil || ctx.Err() == nil && stop()) && resp != nil {
			logAll(t, resp)
		}
		return resp
	})
	if !responded {
		// A client that disconnects ends the wait, but not its allowed changes.
		logAllowed := audit(r.Body)
		stop = context.AfterFunc(ctx, func() {
			logAllowed(trail{g: g, client: t.client, unknown: true}, nil)
		})
	}
	return pending
}

// Audit logs a change that r's client has requested outside Kafka's APIs, with the error code of
// its outcome. kind and name identify the resource.
func (g *Guard) Audit(r *network.Request, code int16, kind, name string, details ...any) {
	if g.audit.enabled(g.auditLevel) {
		trail{g: g, client: clientOf(r)}.add(code, kind, name, details...)
	}
}

// AuditConsole logs a console action, even on an unsecured broker. Some actions send no request
// that is audited by itself.
func (g *Guard) AuditConsole(principal string, source netip.Addr, details ...any) {
	if g.audit.enabled(slog.LevelInfo) {
		g.audit.log(slog.LevelInfo, auditMessage, append([]any{
			"principal", principal, "client", source, "listener", config.HTTPListener,
		}, details...))
	}
}

// A trail writes the audit lines of one request.
type trail struct {
	g       *Guard
	client  client
	unknown bool // the response does not show whether the changes took effect
	inert   bool // the changes have no effect, whatever their outcome
}

// add logs one change of the resource with the given type and name. It never drops a change that
// may have taken effect.
func (t trail) add(code int16, kind, name string, details ...any) {
	outcome, failed := t.outcome(code)
	attrs := slices.Concat([]any{kind, name}, details, []any{"outcome", outcome})
	if failed || t.inert {
		what := [...]string{kind, clip(name), outcome}
		t.g.audit.limited(t.g.auditLevel, t.client, what, auditMessage, attrs...)
	} else {
		t.g.audit.write(t.g.auditLevel, t.client, auditMessage, attrs)
	}
}

// outcome names the result of a change, and reports whether it certainly had no effect.
func (t trail) outcome(code int16) (name string, failed bool) {
	if t.unknown {
		return "UNKNOWN", false
	}
	if err := kerr.TypedErrorForCode(code); err != nil {
		return err.Message, err != kerr.RequestTimedOut
	}
	return "OK", false
}

// codes indexes the error codes of a response.
func codes[T any, K comparable](results []T, read func(T) (K, int16)) map[K]int16 {
	byKey := make(map[K]int16, len(results))
	for _, r := range results {
		key, code := read(r)
		byKey[key] = code
	}
	return byKey
}

// shown returns a config's value for the log. An unknown key may be a misspelled secret.
func shown(kind kmsg.ConfigResourceType, key string, value *string) string {
	var def config.Def
	var known bool
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		def, known = config.TopicDef(key)
	case kmsg.ConfigResourceTypeBroker:
		def, known = config.BrokerDef(key)
	case kmsg.ConfigResourceTypeGroupConfig:
		def, known = config.GroupDef(key)
	case kmsg.ConfigResourceTypeClientMetrics:
		known = config.CheckClientMetrics(key, orEmpty(value)) == nil
	case kmsg.ConfigResourceTypeBrokerLogger:
		levels := []string{"TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"}
		known = slices.Contains(levels, orEmpty(value))
	}
	if value != nil && (!known || def.Sensitive || strings.Contains(*value, "PRIVATE KEY")) {
		return "[hidden]"
	}
	return orEmpty(value)
}

// storable reports whether a resource can have a config. Deleting any other has no effect.
func storable(kind kmsg.ConfigResourceType, key string) (ok bool) {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		_, ok = config.TopicDef(key)
	case kmsg.ConfigResourceTypeGroupConfig:
		_, ok = config.GroupDef(key)
	default:
		ok = true
	}
	return ok
}

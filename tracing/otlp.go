package tracing

import (
	"crypto/rand"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/encoding/protowire"

	"oncelog/network"
)

// Field numbers and values of trace.proto and common.proto in opentelemetry-proto 1.0.
const (
	requestResourceSpans  = 1
	resourceSpansResource = 1
	resourceScopes        = 2
	resourceAttributes    = 1
	scopeSpansScope       = 1
	scopeSpans            = 2
	scopeName             = 1

	spanTraceID    = 1
	spanID         = 2
	spanParent     = 4
	spanName       = 5
	spanKind       = 6
	spanStart      = 7
	spanEnd        = 8
	spanAttributes = 9
	spanStatus     = 15
	statusMessage  = 2
	statusCode     = 3

	attributeKey   = 1
	attributeValue = 2
	valueString    = 1
	valueInt       = 3
	valueArray     = 5
	arrayValues    = 1

	kindInternal = 1
	kindServer   = 2
	statusError  = 2
)

// maxTextBytes bounds each name that a client has chosen.
const maxTextBytes = 256

// A message is an encoded protobuf message. Its methods append a field.
type message []byte

func (m message) bytes(field protowire.Number, b []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, field, protowire.BytesType), b)
}

// text makes s valid UTF-8, because a collector would reject the whole batch.
func (m message) text(field protowire.Number, s string) message {
	return m.bytes(field, []byte(strings.ToValidUTF8(s[:min(len(s), maxTextBytes)], "\uFFFD")))
}

func (m message) number(field protowire.Number, n int64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, field, protowire.VarintType), uint64(n))
}

func (m message) time(field protowire.Number, t time.Time) message {
	m = protowire.AppendTag(m, field, protowire.Fixed64Type)
	return protowire.AppendFixed64(m, uint64(t.UnixNano()))
}

func (m message) attribute(field protowire.Number, key string, value message) message {
	return m.bytes(field, message{}.text(attributeKey, key).bytes(attributeValue, value))
}

// textAttribute omits an empty value.
func (m message) textAttribute(field protowire.Number, key, value string) message {
	if value == "" {
		return m
	}
	return m.attribute(field, key, message{}.text(valueString, value))
}

// encodeTrace returns the spans of a request and its phases, as fields of a ScopeSpans.
func encodeTrace(r *network.Request, p network.Phases, s subject) message {
	trace := randomID(16)
	root := randomID(8)
	span := func(id []byte, name string, kind int64, at time.Time, took time.Duration) message {
		return message{}.bytes(spanTraceID, trace).bytes(spanID, id).text(spanName, name).
			number(spanKind, kind).time(spanStart, at).time(spanEnd, at.Add(took))
	}
	at := r.Received
	name := kmsg.NameForKey(r.Header.Key)
	request := span(root, name, kindServer, at, p.Handler+p.Queue+p.Wait)
	spans := message{}.bytes(scopeSpans, describe(request, r, p, s))
	for _, phase := range []struct {
		name string
		took time.Duration
	}{{"handler", p.Handler}, {"queue", p.Queue}, {"wait", p.Wait}} {
		if phase.took > 0 {
			child := span(randomID(8), phase.name, kindInternal, at, phase.took)
			spans = spans.bytes(scopeSpans, child.bytes(spanParent, root))
			at = at.Add(phase.took)
		}
	}
	return spans
}

func randomID(size int) []byte {
	id := make([]byte, size)
	rand.Read(id)
	return id
}

// describe adds the attributes and the status of a request to its span. Names that do not begin
// with "oncelog" are OpenTelemetry's semantic conventions.
func describe(span message, r *network.Request, p network.Phases, s subject) message {
	text := func(key, value string) { span = span.textAttribute(spanAttributes, key, value) }
	number := func(key string, n int64) {
		span = span.attribute(spanAttributes, key, message{}.number(valueInt, n))
	}
	text("messaging.system", "kafka")
	text("messaging.operation.name", kmsg.NameForKey(r.Header.Key))
	text("messaging.client.id", r.Header.ClientID)
	text("messaging.consumer.group.name", s.group)
	text("user.name", r.Session.Principal)
	text("oncelog.listener", r.Session.Listener.Name)
	text("oncelog.transactional.id", s.transactionalID)
	number("oncelog.api.version", int64(r.Header.Version))
	number("oncelog.correlation.id", int64(r.Header.CorrelationID))
	number("oncelog.request.bytes", int64(r.Size))
	number("oncelog.intended.wait.ms", p.Intended.Milliseconds())
	if r.Session.RemoteAddr != nil {
		host, port := network.SplitAddr(r.Session.RemoteAddr)
		text("client.address", host)
		number("client.port", int64(port))
	}
	if len(s.topics) == 1 {
		text("messaging.destination.name", s.topics[0])
	}
	if len(s.topics) > 0 {
		var list message
		for _, topic := range s.topics {
			list = list.bytes(arrayValues, message{}.text(valueString, topic))
		}
		span = span.attribute(spanAttributes, "oncelog.topics", message{}.bytes(valueArray, list))
	}
	if s.errorCode != 0 {
		name := strconv.Itoa(int(s.errorCode))
		if err := kerr.TypedErrorForCode(s.errorCode); err.Code == s.errorCode {
			name = err.Message
		}
		text("error.type", name)
		span = span.bytes(spanStatus,
			message{}.text(statusMessage, name).number(statusCode, statusError))
	}
	return span
}

// encodeExport returns an ExportTraceServiceRequest.
func encodeExport(resource message, traces []message) message {
	scope := message{}.bytes(scopeSpansScope, message{}.text(scopeName, "oncelog"))
	for _, spans := range traces {
		scope = append(scope, spans...)
	}
	return message{}.bytes(requestResourceSpans,
		message{}.bytes(resourceSpansResource, resource).bytes(resourceScopes, scope))
}

// fields yields the numbers and values of a message's fields, up to the first invalid one.
func (m message) fields(yield func(protowire.Number, message) bool) {
	for len(m) > 0 {
		number, kind, n := protowire.ConsumeField(m)
		if n < 0 {
			return
		}
		_, _, tag := protowire.ConsumeTag(m)
		value := m[tag:n]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		m = m[n:]
		if !yield(number, value) {
			return
		}
	}
}

func countSpans(traces []message) (n uint64) {
	for _, spans := range traces {
		for range spans.fields {
			n++
		}
	}
	return n
}

// partialSuccess reads an ExportTraceServiceResponse.
func partialSuccess(response message) (rejectedSpans uint64, reason string) {
	const (
		partial      = 1
		rejected     = 1
		errorMessage = 2
	)
	for outer, content := range response.fields {
		for number, value := range content.fields {
			if outer == partial && number == rejected {
				rejectedSpans, _ = protowire.ConsumeVarint(value)
			} else if outer == partial && number == errorMessage {
				reason = string(value)
			}
		}
	}
	return rejectedSpans, reason
}

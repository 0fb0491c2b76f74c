// Package tracing counts slow requests, and sends a sample of them to an OpenTelemetry collector.
//
// A request is slow if it took slow.request.ms beyond the wait that its client requested. A
// throttle is never part of that time, because a muted connection is not read. A request that is
// not slow costs a comparison and no allocation.
//
// A trace is encoded by the request's goroutine and put into a bounded queue. The only goroutine
// runs while that queue is not empty. No request waits for the collector: traces that do not fit or
// are not accepted are dropped and counted. Traces hold names, but never records or secrets.
//
// The protocol is OTLP over HTTP, encoded with protowire. A trace is made after its request has
// ended, from times that the request has recorded anyway. So it needs none of the live spans,
// contexts and samplers of OpenTelemetry's SDK.
//
// tracer.go finds slow requests, subject.go extracts their names, and otlp.go encodes them.
// exporter.go posts them to the collector that environment.go configures.
package tracing

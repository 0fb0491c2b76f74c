package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

func subscribeRequest(last byte) *kmsg.GetTelemetrySubscriptionsRequest {
	req := kmsg.NewPtrGetTelemetrySubscriptionsRequest()
	if last > 0 {
		req.ClientInstanceID = [16]byte{0: 0x77, 15: last}
	}
	return req
}

// pushCode sends a PushTelemetry and returns its error code.
func (c *client) pushCode(
	last byte, subscription int32, terminating bool, codec int8, metrics []byte,
) int16 {
	c.t.Helper()
	req := kmsg.NewPtrPushTelemetryRequest()
	req.ClientInstanceID = [16]byte{0: 0x77, 15: last}
	req.SubscriptionID = subscription
	req.Terminating = terminating
	req.CompressionType = codec
	req.Metrics = metrics
	return do(c, req).ErrorCode
}

// The expected codes come from Apache Kafka.
func TestTelemetryWithoutSubscriptions(t *testing.T) {
	c := dial(t, startServer(t, "telemetry.max.bytes=1000"))
	fresh := do(c, subscribeRequest(0))
	if fresh.ErrorCode != 0 || fresh.ClientInstanceID == [16]byte{} ||
		!slices.Equal(fresh.AcceptedCompressionTypes, []int8{4, 3, 1, 2}) ||
		fresh.PushIntervalMillis != 300000 || fresh.TelemetryMaxBytes != 1000 ||
		!fresh.DeltaTemporality || len(fresh.RequestedMetrics) > 0 {
		t.Errorf("%+v", fresh)
	}
	next := byte(0)
	get := func() (byte, int32) { // subscribes a new client
		next++
		resp := do(c, subscribeRequest(next))
		if resp.ErrorCode != 0 {
			t.Fatalf("client %d: %d", next, resp.ErrorCode)
		}
		return next, resp.SubscriptionID
	}
	again := func(id byte) int16 {
		return do(c, subscribeRequest(id)).ErrorCode
	}
	garbage := []byte("garbage")

	a, sub := get()
	got := []int16{
		again(a), c.pushCode(a, sub+1, false, 0, garbage), c.pushCode(a, sub, false, 0, garbage),
	}
	equal(t, "wrong subscription", codeNames(got...),
		"THROTTLING_QUOTA_EXCEEDED UNKNOWN_SUBSCRIPTION_ID THROTTLING_QUOTA_EXCEEDED")
	a, sub = get()
	c.pushCode(a, sub+1, false, 0, garbage)
	equal(t, "subscribing after a wrong subscription", codeNames(again(a), again(a)),
		"0 THROTTLING_QUOTA_EXCEEDED")
	a, sub = get()
	got = []int16{c.pushCode(a, sub, false, 0, garbage), c.pushCode(a, sub, false, 0, garbage),
		c.pushCode(a, sub, true, 0, garbage),
		c.pushCode(a, sub, false, 0, garbage), c.pushCode(a, sub, true, 0, garbage), again(a)}
	equal(t, "the last push", codeNames(got...),
		"0 THROTTLING_QUOTA_EXCEEDED 0 INVALID_REQUEST 0 THROTTLING_QUOTA_EXCEEDED")
	a, sub = get()
	got = []int16{c.pushCode(a, sub, false, 9, garbage)}
	a, sub = get()
	got = append(got, c.pushCode(a, sub, false, -1, garbage))
	a, sub = get()
	got = append(got, c.pushCode(a, sub, false, 0, make([]byte, 1001)))
	a, sub = get()
	got = append(got, c.pushCode(a, sub, false, 0, make([]byte, 1000)))
	a, sub = get()
	got = append(got, c.pushCode(a, sub, false, 1, garbage))
	a, sub = get()
	got = append(got, c.pushCode(a, sub, false, 1, []byte{}))
	got = append(got, c.pushCode(100, 0, false, 0, nil), c.pushCode(101, 0, true, 0, nil))
	equal(t, "invalid pushes", codeNames(got...), "UNSUPPORTED_COMPRESSION_TYPE "+
		"UNSUPPORTED_COMPRESSION_TYPE TELEMETRY_TOO_LARGE 0 INVALID_RECORD 0 "+
		"UNKNOWN_SUBSCRIPTION_ID UNKNOWN_SUBSCRIPTION_ID")
	invalid := kerr.InvalidRequest.Code
	unknown := kerr.UnknownSubscriptionID.Code
	for last, want := range map[byte]int16{0: invalid, 1: invalid, 99: invalid, 100: unknown} {
		req := kmsg.NewPtrPushTelemetryRequest()
		req.ClientInstanceID[15] = last
		if got := do(c, req).ErrorCode; got != want {
			t.Errorf("id %d: %d", last, got)
		}
	}
}

// A client gets the union of the subscriptions that match it.
func TestTelemetrySubscriptions(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	listed := func() bool {
		return slices.ContainsFunc(do(c, apiVersions(4)).ApiKeys,
			func(k kmsg.ApiVersionsResponseApiKey) bool {
				return (k.ApiKey == 71 || k.ApiKey == 72) && k.MinVersion == 0 && k.MaxVersion == 0
			})
	}
	wanted := func(id byte) string {
		resp := do(c, subscribeRequest(id))
		return fmt.Sprint(codeName(resp.ErrorCode), " ", resp.PushIntervalMillis, " ",
			resp.RequestedMetrics)
	}
	c.alter(metricsResource, "a", "interval.ms=1000")
	if listed() {
		t.Error("listed although no metrics are requested")
	}
	c.alter(metricsResource, "a", "metrics=org.apache.kafka.producer.,org.apache.kafka.consumer.x",
		"match=client_id=te.*,client_source_address=127\\.0\\.0\\.1")
	if !listed() {
		t.Error("not listed")
	}
	if got := wanted(1); got != "0 1000 [org.apache.kafka.producer. org.apache.kafka.consumer.x]" {
		t.Error(got)
	}
	c.alter(metricsResource, "b", "metrics=other.", "interval.ms=200",
		"match=client_software_name=test,client_software_version=1.0")
	got := wanted(1)
	if got != "0 200 [org.apache.kafka.producer. org.apache.kafka.consumer.x other.]" &&
		!strings.HasPrefix(got, "0 200 [") {
		t.Error(got)
	}
	c.alter(metricsResource, "c", "metrics=*,x", "match=client_id=nobody")
	if got := wanted(2); strings.Contains(got, "*") {
		t.Error(got)
	}
	c.alter(metricsResource, "c", "match=client_source_port=[0-9]+")
	if got := wanted(2); got != "0 200 [*]" {
		t.Error(got)
	}
	anonymous := dial(t, s) // has not sent its software name
	c.alter(metricsResource, "c", "match=client_software_name=unknown")
	resp := do(anonymous, subscribeRequest(3))
	if !slices.Equal(resp.RequestedMetrics, []string{"*"}) {
		t.Errorf("%+v", resp)
	}
	for _, name := range []string{"a", "b", "c"} {
		c.alter(metricsResource, name, "!metrics", "!match", "!interval.ms")
	}
	if listed() || wanted(4) != "0 300000 []" {
		t.Errorf("listed %v, %s", listed(), wanted(5))
	}
}

func TestPushedMetricsReachTheRegistry(t *testing.T) {
	registry := prometheus.NewRegistry()
	c := dial(t, startServerWith(t, Options{
		Config: testConfig(t, t.TempDir()), Registry: registry,
	}))
	do(c, apiVersions(4))
	c.alter(metricsResource, "all", "metrics=*")
	sub := do(c, subscribeRequest(1)).SubscriptionID
	const gauge = "\x0a\x0b\x12\x09\x12\x07\x0a\x01g\x2a\x02\x0a\x00" // OTLP: one point named g
	if code := c.pushCode(1, sub, false, 0, []byte(gauge)); code != 0 {
		t.Fatalf("push: error %d", code)
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var labels []string
	for _, f := range families {
		if f.GetName() == "kafka_client_g" {
			for _, l := range f.Metric[0].Label {
				labels = append(labels, l.GetValue())
			}
		}
	}
	id := protocol.UUID(subscribeRequest(1).ClientInstanceID)
	equal(t, "labels", strings.Join(labels, " "), "test "+id.String()+" test 1.0")
}

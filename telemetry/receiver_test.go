package telemetry

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/protocol"
)

// metadata supplies images with one subscription.
type metadata struct {
	*cluster.Controller
	t *testing.T
}

func newMetadata(t *testing.T, configs ...string) metadata {
	t.Helper()
	dir := t.TempDir()
	cfg, _, err := config.Load(config.LoadOptions{Set: []string{"node.id=1", "log.dirs=" + dir}})
	if err != nil {
		t.Fatal(err)
	}
	logger := slog.New(slog.DiscardHandler)
	ctrl, err := cluster.Open(cluster.Options{NodeID: 1, Dir: dir, Config: cfg, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ctrl.Close() })
	if _, err := ctrl.Register(t.Context(), cluster.Registration{
		BrokerID: 1, ClusterID: "c",
	}); err != nil {
		t.Fatal(err)
	}
	m := metadata{ctrl, t}
	m.set(configs...)
	return m
}

// set changes the subscription. Each config has the form key=value.
func (m metadata) set(configs ...string) {
	m.t.Helper()
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType = kmsg.ConfigResourceTypeClientMetrics
	r.ResourceName = "all"
	for _, kv := range configs {
		key, value, _ := strings.Cut(kv, "=")
		c := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value}
		r.Configs = append(r.Configs, c)
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = append(req.Resources, r)
	if code := m.IncrementalAlterConfigs(m.t.Context(), req).Resources[0].ErrorCode; code != 0 {
		m.t.Fatalf("set %v: error %d", configs, code)
	}
}

func properties() map[string]string {
	return map[string]string{
		config.ClientID:              "test",
		config.ClientSoftwareName:    "test",
		config.ClientSoftwareVersion: "1.0",
	}
}

// subscribeAndPush pushes data as the client whose ID ends in last.
func subscribeAndPush(r *Receiver, m metadata, last byte, now time.Time, data []byte) error {
	req := kmsg.NewPtrPushTelemetryRequest()
	req.ClientInstanceID = [16]byte{0: 0x77, 15: last}
	c, err := r.Subscribe(m.Image(), req.ClientInstanceID, properties, now)
	if err != nil {
		return err
	}
	req.SubscriptionID = c.SubscriptionID
	req.Metrics = data
	return r.Push(m.Image(), req, properties, now)
}

// exportedSeries returns the client metrics in g as "name{labels} type value".
func exportedSeries(t *testing.T, g prometheus.Gatherer) (series []string) {
	t.Helper()
	families, err := g.Gather()
	if err != nil {
		t.Error(err)
	}
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "kafka_client_") {
			continue
		}
		for _, m := range f.Metric {
			var labels []string
			for _, l := range m.Label {
				labels = append(labels, l.GetName()+"="+l.GetValue())
			}
			series = append(series,
				fmt.Sprintf("%s{%s} %s %v",
					f.GetName(), strings.Join(labels, ","), strings.ToLower(f.GetType().String()),
					m.GetCounter().GetValue()+m.GetGauge().GetValue()))
		}
	}
	slices.Sort(series)
	return series
}

// The expected IDs come from Apache Kafka.
func TestSubscriptionID(t *testing.T) {
	id := func(last byte) protocol.UUID { return protocol.UUID{0: 0x77, 15: last} }
	for _, row := range []struct {
		prefixes string
		millis   int64
		id       protocol.UUID
		want     int32
	}{
		{"", 300000, id(1), -1547215905}, {"", 300000, id(11), -1547215915},
		{"", 300000, protocol.UUID{15: 1}, -725132321},
		{"*", 400, id(20), 2030160593},
		{"org.apache.kafka.producer. org.apache.kafka.consumer.x", 1000, id(20), 338292843},
		{"org.apache.kafka.consumer.x org.apache.kafka.producer. org.apache.kafka.consumer.x",
			1000, id(22), 338292841},
	} {
		got := subscriptionID(javaSet(strings.Fields(row.prefixes)),
			time.Duration(row.millis)*time.Millisecond, row.id)
		if got != row.want {
			t.Errorf("%+v: %d", row, got)
		}
	}
}

// Subscribed metrics are exported and deltas accumulate, with every codec.
func TestPushedMetricsAreExported(t *testing.T) {
	registry := prometheus.NewRegistry()
	m := newMetadata(t, "metrics=org.apache.kafka.,own.", "interval.ms=100")
	r := New(1<<20, registry)
	now := time.Unix(1, 0)
	for codec := range int8(5) {
		id := protocol.UUID{0: 0x77, 15: byte(codec) + 1}
		sub, err := r.Subscribe(m.Image(), id, properties, now)
		if err != nil {
			t.Fatal(err)
		}
		data := metricsData(
			gauge("org.apache.kafka.producer.connections", 3.5, attribute(7, "node.id", "1"),
				attribute(7, "client_id", "not this one")),
			sum("org.apache.kafka.producer.records", 5, true),
			sum("org.apache.kafka.producer.records", 2, true),
			sum("own.total", 9, false),
			histogram("own.time", 4, 2.5),
			gauge("unwanted", 1),
		)
		src, err := protocol.Compress(nil, data, protocol.Codec(codec), 0)
		if err != nil {
			t.Fatal(err)
		}
		req := &kmsg.PushTelemetryRequest{
			ClientInstanceID: id, SubscriptionID: sub.SubscriptionID,
			CompressionType: codec, Metrics: src,
		}
		if err := r.Push(m.Image(), req, properties, now); err != nil {
			t.Fatalf("codec %d: %v", codec, err)
		}
	}
	got := exportedSeries(t, registry)
	if len(got) != 5*5 {
		t.Errorf("%d series", len(got))
	}
	labels := "client_id=test,client_instance_id=" + protocol.UUID{0: 0x77, 15: 1}.String() +
		",client_software_name=test,client_software_version=1.0"
	for _, want := range []string{
		"kafka_client_producer_connections{" + labels + ",node_id=1} gauge 3.5",
		"kafka_client_producer_records{" + labels + "} counter 7",
		"kafka_client_own_total{" + labels + "} counter 9",
		"kafka_client_own_time_count{a=b," + labels + "} counter 4",
		"kafka_client_own_time_sum{a=b," + labels + "} gauge 2.5",
	} {
		if !slices.Contains(got, want) {
			t.Errorf("%s is not among\n%s", want, strings.Join(got, "\n"))
		}
	}
	// A malformed push removes no series.
	if err := subscribeAndPush(r, m, 1, now.Add(time.Second), []byte("\xff\xff")); err != nil {
		t.Fatal(err)
	}
	if again := exportedSeries(t, registry); !slices.Equal(again, got) {
		t.Errorf("after garbage:\n%s", strings.Join(again, "\n"))
	}
}

// Silent clients expire with their metrics, and all state is bounded.
func TestTelemetryIsBounded(t *testing.T) {
	m := newMetadata(t, "metrics=*", "interval.ms=60000")
	registry := prometheus.NewRegistry()
	r := New(1<<20, registry)
	now := time.Unix(1, 0)
	var many [][]byte
	for i := range 3 * maxSeriesPerClient {
		many = append(many, gauge(fmt.Sprint("m", i), 1))
	}
	if err := subscribeAndPush(r, m, 1, now, metricsData(many...)); err != nil {
		t.Fatal(err)
	}
	if r.series != maxSeriesPerClient || len(r.families) != r.series ||
		len(exportedSeries(t, registry)) != r.series {
		t.Errorf("%d series of one client", r.series)
	}
	// A type conflict, a long name, a long label, too many labels, and invalid characters.
	long := strings.Repeat("x", maxTextLen+1)
	if err := subscribeAndPush(r, m, 2, now, metricsData(
		sum("m1", 1, false), gauge(long, 1), gauge("n", 1, attribute(7, "k", long)),
		gauge("n", 1, slices.Repeat(attribute(7, "k", "v"), maxAttributes+1)),
		gauge("ünicode name", 1, attribute(7, "__é", "\xff"), attribute(7, "0k", "v"),
			attribute(7, "k", "w")),
	)); err != nil {
		t.Fatal(err)
	}
	got := slices.Collect(maps.Values(r.clients[protocol.UUID{0: 0x77, 15: 2}].series))
	if len(got) != 1 || got[0].family.name != "kafka_client__nicode_name" ||
		!slices.Contains(got[0].labels, "v") || slices.Contains(got[0].labels, "w") {
		t.Errorf("%+v", got)
	}
	exportedSeries(t, registry)
	// Deltas accumulate across pushes.
	later := now.Add(2 * time.Minute)
	for i := range time.Duration(2) {
		err := subscribeAndPush(r, m, 3, later.Add(i*time.Minute), metricsData(sum("d", 3, true)))
		if err != nil {
			t.Fatal(err)
		}
	}
	c := r.clients[protocol.UUID{0: 0x77, 15: 3}]
	if len(c.series) != 1 || slices.Collect(maps.Values(c.series))[0].value != 6 {
		t.Errorf("%+v", c)
	}
	// The first two clients expire three intervals after their last request.
	if err := subscribeAndPush(r, m, 4, now.Add(3*time.Minute+minExpiry/2), nil); err != nil {
		t.Fatal(err)
	}
	if len(r.clients) != 2 || r.series != 1 || len(r.families) != 1 {
		t.Errorf("%d clients, %d series, %d names", len(r.clients), r.series, len(r.families))
	}
	// At the limit, the client that would expire first is evicted.
	for i := range maxClients {
		id := protocol.UUID{1, 2, byte(i >> 8), byte(i), 9}
		if _, err := r.Subscribe(m.Image(), id, properties, now.Add(4*time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	if len(r.clients) != maxClients || r.clients[protocol.UUID{0: 0x77, 15: 3}] != nil {
		t.Errorf("%d clients", len(r.clients))
	}
}

// A client may push once per interval, and right after it subscribes.
func TestPushesAreSpacedByTheInterval(t *testing.T) {
	m := newMetadata(t, "metrics=*", "interval.ms=1000")
	r := New(1000, prometheus.NewRegistry())
	now := time.Unix(1, 0)
	id := protocol.UUID{0: 0x77}
	get := func(after time.Duration) error {
		now = now.Add(after)
		_, err := r.Subscribe(m.Image(), id, properties, now)
		return err
	}
	push := func(after time.Duration) error {
		now = now.Add(after)
		req := kmsg.NewPtrPushTelemetryRequest()
		req.ClientInstanceID = id
		req.SubscriptionID = r.clients[id].subscriptionID
		return r.Push(m.Image(), req, properties, now)
	}
	throttled := error(kerr.ThrottlingQuotaExceeded)
	for i, step := range []struct{ got, want error }{
		{get(0), nil}, {push(1), nil}, {push(999 * time.Millisecond), throttled},
		{push(time.Millisecond), nil},
		{get(1), throttled}, {get(time.Second), nil}, {push(1), nil}, {get(time.Second), nil},
		{get(1), throttled},
	} {
		if step.got != step.want {
			t.Errorf("step %d: %v", i, step.got)
		}
	}
	m.set("interval.ms=2000")
	if err := get(1); err != nil {
		t.Errorf("subscribing after a change: %v", err)
	}
}

func TestSubscriptionWithInvalidPatternRequestsNothing(t *testing.T) {
	s := readSubscription("s", map[string]string{
		"metrics": "*", "interval.ms": "100", "match": "client_id=(?!a).*",
	})
	if len(s.metrics) > 0 || s.interval != maxInterval {
		t.Errorf("got %+v", s)
	}
}

package telemetry

import (
	"cmp"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/config"
	"oncelog/internal/prose"
)

// Limits on exported client metrics.
const (
	maxPointsPerPush   = 10_000
	maxSeries          = 50_000 // total of all clients
	maxSeriesPerClient = 1_000
	maxAttributes      = 16
	maxTextLen         = 200 // bytes in a name or a label value
)

// A series is one exported time series of one client. Receiver.mu guards value; the other fields
// are immutable.
type series struct {
	family *family
	desc   *prometheus.Desc
	labels []string
	value  float64
}

// A family counts the series of one name. They must all have the same type.
type family struct {
	name    string
	counter bool
	series  int
}

// metrics are the Receiver's own counters.
type metrics struct {
	pushes, throttled, unknownSubscriptions, unreadable, dropped prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, r *Receiver) metrics {
	opts := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Name: "oncelog_client_telemetry_" + name, Help: help}
	}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts(opts(name, help)))
		reg.MustRegister(c)
		return c
	}
	gauge := func(name, help string, value func() int) {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts(opts(name, help)),
			func() float64 {
				r.mu.Lock()
				defer r.mu.Unlock()
				return float64(value())
			}))
	}
	gauge("clients", "Client instances that recently subscribed or pushed metrics.", func() int {
		return len(r.clients)
	})
	gauge("series", "Exported client metric series.", func() int { return r.series })
	reg.MustRegister(collector{r})
	return metrics{
		pushes: counter("pushes_total", "Accepted metric pushes."),
		throttled: counter("throttled_total",
			"Telemetry requests rejected as too frequent."),
		unknownSubscriptions: counter("unknown_subscriptions_total",
			"Pushes with the wrong subscription ID."),
		unreadable: counter("unreadable_total",
			"Pushes that could not be decompressed or read."),
		dropped: counter("dropped_series_total",
			"Client metrics dropped because of a limit or a type conflict."),
	}
}

// A collector exports client metrics.
type collector struct{ r *Receiver }

// Describe sends nothing, because the metrics depend on what clients push.
func (c collector) Describe(chan<- *prometheus.Desc) {}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	for _, m := range c.r.snapshot() {
		ch <- m
	}
}

func (r *Receiver) snapshot() []prometheus.Metric {
	r.mu.Lock()
	defer r.mu.Unlock()
	snapshot := make([]prometheus.Metric, 0, r.series)
	for _, c := range r.clients {
		for _, s := range c.series {
			kind := prometheus.GaugeValue
			if s.family.counter {
				kind = prometheus.CounterValue
			}
			snapshot = append(snapshot,
				prometheus.MustNewConstMetric(s.desc, kind, s.value, s.labels...))
		}
	}
	return snapshot
}

// recordLocked applies one data point to its series.
func (r *Receiver) recordLocked(c *client, p otlpPoint) {
	names, values, ok := seriesLabels(c, p.attributes)
	name := metricName(p.name)
	if !ok || len(name) > maxTextLen {
		r.metrics.dropped.Inc()
		return
	}
	key := name + "\x00" + strings.Join(names, "\x00") + "\x00" + strings.Join(values, "\x00")
	s := c.series[key]
	if s == nil {
		s = r.newSeriesLocked(c, name, p.counter, names, values)
		if s == nil {
			r.metrics.dropped.Inc()
			return
		}
		c.series[key] = s
	}
	if p.delta {
		s.value += p.value
	} else {
		s.value = p.value
	}
}

// newSeriesLocked creates a series. It returns nil at a limit or on a type conflict.
func (r *Receiver) newSeriesLocked(
	c *client, name string, counter bool, names, values []string,
) *series {
	f := r.families[name]
	if r.series >= maxSeries || len(c.series) >= maxSeriesPerClient ||
		f != nil && f.counter != counter {
		return nil
	}
	if f == nil {
		f = &family{name: name, counter: counter}
		r.families[name] = f
	}
	f.series++
	r.series++
	return &series{
		family: f, labels: values,
		desc: prometheus.NewDesc(name, "Pushed by clients (KIP-714).", names, nil),
	}
}

// metricName converts a client's metric name to its exported name.
func metricName(name string) string {
	return "kafka_client_" + prometheusName(strings.TrimPrefix(name, "org.apache.kafka."))
}

// prometheusName replaces everything except ASCII letters and digits with underscores.
func prometheusName(s string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, s)
}

// seriesLabels returns the client's identity and a point's attributes, sorted by name. ok is false
// if they exceed the limits.
func seriesLabels(c *client, attributes []otlpAttribute) (names, values []string, ok bool) {
	if len(attributes) > maxAttributes {
		return nil, nil, false
	}
	all := []otlpAttribute{}
	for _, property := range []string{
		config.ClientInstanceID, config.ClientID, config.ClientSoftwareName,
		config.ClientSoftwareVersion,
	} {
		all = append(all, otlpAttribute{property, c.properties[property]})
	}
	for _, a := range attributes {
		name := strings.TrimLeft(prometheusName(a.key), "_0123456789")
		if name == "" || slices.ContainsFunc(all, func(b otlpAttribute) bool {
			return b.key == name
		}) {
			continue
		}
		all = append(all, otlpAttribute{name, a.value})
	}
	slices.SortFunc(all, func(a, b otlpAttribute) int { return cmp.Compare(a.key, b.key) })
	for _, a := range all {
		if len(a.key) > maxTextLen || len(a.value) > maxTextLen {
			return nil, nil, false
		}
		names = append(names, a.key)
		values = append(values, prose.Label(a.value))
	}
	return names, values, true
}

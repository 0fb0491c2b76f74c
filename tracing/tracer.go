package tracing

import (
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/network"
)

// Options configure a Tracer. All are required.
type Options struct {
	Config     *config.Broker
	Getenv     func(string) string      // called only if tracing.endpoint is set
	TopicName  func(id [16]byte) string // "" for an unknown id
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// A Tracer counts and traces slow requests. It is safe for concurrent use.
type Tracer struct {
	threshold time.Duration
	rate      float64
	perSecond int64
	topicName func([16]byte) string
	slow      *prometheus.CounterVec
	exporter  *exporter // nil if tracing is off

	mu struct {
		sync.Mutex
		second time.Time // start of the current one
		traced int64     // within it
	}
}

// New returns a tracer. The error is always nil: invalid environment variables are only logged.
func New(o Options) (*Tracer, error) {
	t := &Tracer{
		threshold: time.Duration(o.Config.Int("slow.request.ms")) * time.Millisecond,
		rate:      o.Config.Double("tracing.sample.rate"),
		perSecond: o.Config.Int("tracing.max.per.second"),
		topicName: o.TopicName,
		slow: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "oncelog_request_slow_total",
			Help: "Requests that took slow.request.ms beyond the wait that they asked for.",
		}, []string{"api"}),
	}
	if o.Config.String("tracing.endpoint") != "" {
		if c := newCollector(o.Config, o.Getenv, o.Logger); c != nil {
			t.exporter = newExporter(c, o.Logger, o.Registerer)
		}
	}
	t.slow.WithLabelValues(kmsg.Produce.Name()) // lets a rate see the first one
	t.slow.WithLabelValues(kmsg.Fetch.Name())
	o.Registerer.MustRegister(t.slow)
	return t, nil
}

// Completed checks whether a request that took the given time was slow. It must be called from
// network.Handler.Completed.
func (t *Tracer) Completed(r *network.Request, took time.Duration) {
	if took < t.threshold {
		return
	}
	phases := r.Phases(took)
	if took-phases.Intended < t.threshold {
		return
	}
	t.slow.WithLabelValues(kmsg.NameForKey(r.Header.Key)).Inc()
	if t.exporter != nil && t.sample(r.Received.Add(took)) {
		t.exporter.add(encodeTrace(r, phases, subjectOf(r.Body, r.Response(), t.topicName)))
	}
}

func (t *Tracer) sample(now time.Time) bool {
	if rand.Float64() >= t.rate {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.mu.second) >= time.Second {
		t.mu.second = now
		t.mu.traced = 0
	}
	t.mu.traced++
	return t.mu.traced <= t.perSecond
}

// Close waits briefly for the queued traces to be sent, and drops all later ones.
func (t *Tracer) Close() {
	if t.exporter != nil {
		t.exporter.close()
	}
}

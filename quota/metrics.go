package quota

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics are labeled by the kind of quota only, because clients choose their own ids.
type metrics struct {
	throttles, seconds [numKinds]prometheus.Counter
}

func newMetrics(r prometheus.Registerer, counters [numKinds]*counters) *metrics {
	m := new(metrics)
	for k, name := range kindNames {
		labels := prometheus.Labels{"quota": name}
		m.throttles[k] = prometheus.NewCounter(prometheus.CounterOpts{
			Name: "oncelog_quota_throttled_total", ConstLabels: labels,
			Help: "Requests and connections that exceeded a quota.",
		})
		m.seconds[k] = prometheus.NewCounter(prometheus.CounterOpts{
			Name: "oncelog_quota_throttle_seconds_total", ConstLabels: labels,
			Help: "Sum of the throttle times that a quota imposed.",
		})
		active := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "oncelog_quota_counters", ConstLabels: labels,
			Help: "Users, client ids, addresses or listeners with recent usage of a quota.",
		}, func() float64 { return float64(counters[k].len(time.Now())) })
		if r != nil {
			r.MustRegister(m.throttles[k], m.seconds[k], active)
		}
	}
	return m
}

// throttled records a throttle time, unless it is zero.
func (m *metrics) throttled(k kind, d time.Duration) {
	if d > 0 {
		m.throttles[k].Inc()
		m.seconds[k].Add(d.Seconds())
	}
}

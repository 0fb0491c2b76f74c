package txncoordinator

import (
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Metrics is shared by the machines and the sender of a node. A nil *Metrics records nothing.
type Metrics struct {
	commits, aborts prometheus.Counter
	completion      prometheus.Histogram
	markersQueued   prometheus.Gauge
	markersFailed   prometheus.Counter
}

// NewMetrics creates the metrics and registers them with r, which may be nil.
func NewMetrics(r prometheus.Registerer) *Metrics {
	ended := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "oncelog_transactions_completed_total",
		Help: "Transactions that this coordinator completed, by outcome.",
	}, []string{"result"})
	m := &Metrics{
		commits: ended.WithLabelValues("commit"),
		aborts:  ended.WithLabelValues("abort"),
		completion: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "oncelog_transaction_completion_seconds",
			Help:    "Time from a transaction's commit or abort until all its markers are written.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 9),
		}),
		markersQueued: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "oncelog_transaction_markers_pending",
			Help: "Partitions whose transaction marker is not yet written.",
		}),
		markersFailed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "oncelog_transaction_markers_failed_total",
			Help: "Failed attempts to write a transaction marker to a partition.",
		}),
	}
	if r != nil {
		r.MustRegister(ended, m.completion, m.markersQueued, m.markersFailed)
	}
	return m
}

// Completed returns the numbers of transactions that the node has committed and aborted.
func (m *Metrics) Completed() (commits, aborts int64) {
	if m == nil {
		return 0, 0
	}
	return valueOf(m.commits), valueOf(m.aborts)
}

func valueOf(c prometheus.Counter) int64 {
	var metric dto.Metric
	_ = c.Write(&metric) // Writing a counter cannot fail.
	return int64(metric.GetCounter().GetValue())
}

func (m *Metrics) completed(state kmsg.TransactionState, millis int64) {
	if m == nil {
		return
	}
	m.completion.Observe(float64(millis) / 1e3)
	if state == CompleteCommit {
		m.commits.Inc()
	} else {
		m.aborts.Inc()
	}
}

func (m *Metrics) pending(delta int) {
	if m != nil {
		m.markersQueued.Add(float64(delta))
	}
}

func (m *Metrics) failed() {
	if m != nil {
		m.markersFailed.Inc()
	}
}

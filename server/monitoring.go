package server

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// registerDiskMetrics exports the space of the log directories, and returns the observer of fsyncs.
func registerDiskMetrics(o Options) func(time.Duration) {
	for _, dir := range o.Config.LogDirs() {
		gauge := func(name, help string, pick func(total, free int64) int64) {
			o.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Name: name, Help: help, ConstLabels: prometheus.Labels{"log_dir": dir},
			}, func() float64 {
				total, free, _ := o.FS.Usage(dir) // 0 for a directory that has failed
				return float64(pick(total, free))
			}))
		}
		gauge("oncelog_disk_size_bytes", "Size of the volume that holds the log directory.",
			func(total, _ int64) int64 { return total })
		gauge("oncelog_disk_free_bytes", "Space that the broker can still use on that volume.",
			func(_, free int64) int64 { return free })
	}
	syncs := prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "oncelog_fsync_duration_seconds", Help: "Time of an fsync of a partition's file.",
		Buckets: latencyBuckets,
	})
	o.Registry.MustRegister(syncs)
	return func(took time.Duration) { syncs.Observe(took.Seconds()) }
}

// latencyBuckets, in seconds, range from a small request to a typical client timeout.
var latencyBuckets = []float64{
	.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30,
}

// newLatencyObservers registers the request histogram and returns its series by API key.
func newLatencyObservers(r prometheus.Registerer, apis apiTable) []prometheus.Observer {
	latency := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Namespace: "oncelog", Name: "request_duration_seconds",
		Help:    "Time from request to response, including long polls and waits for acks.",
		Buckets: latencyBuckets,
	}, []string{"api"})
	r.MustRegister(latency)
	observers := make([]prometheus.Observer, len(apis))
	for a := range apis.all {
		observers[a.key] = latency.WithLabelValues(kmsg.NameForKey(a.key))
	}
	return observers
}

package server

import (
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/server/internal/handler"
	"oncelog/tracing"
)

func newTracer(n *handler.Node, r prometheus.Registerer) (*tracing.Tracer, error) {
	return tracing.New(tracing.Options{
		Config: n.Config(), Getenv: os.Getenv, Logger: n.Log, Registerer: r,
		TopicName: func(id [16]byte) string {
			if t := n.Image().TopicByID(id); t != nil {
				return t.Name
			}
			return ""
		},
	})
}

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

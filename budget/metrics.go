package budget

import "github.com/prometheus/client_golang/prometheus"

// metrics is a collector that exports nothing while there is no budget.
type metrics struct {
	k                                                         *Keeper
	used, limit, stage                                        *prometheus.Desc
	deletedBytes, deletedSegments, refused, throttled, paused prometheus.Counter
	counters                                                  []prometheus.Counter
}

func newMetrics(k *Keeper) *metrics {
	const prefix = "oncelog_disk_budget_"
	m := &metrics{k: k}
	gauge := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(prefix+name, help, []string{"disk"}, nil)
	}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: prefix + name, Help: help})
		m.counters = append(m.counters, c)
		return c
	}
	m.used = gauge("used_bytes", "Size of the segments on the disk of this log directory.")
	m.limit = gauge("limit_bytes", "Size of the segments at which producers are refused.")
	m.stage = gauge("stage", "0 ok, 1 reclaiming, 2 slowing producers, 3 refusing them.")
	m.deletedBytes = counter("deleted_bytes_total", "Bytes deleted before their retention ended.")
	m.deletedSegments = counter("deleted_segments_total",
		"Segments deleted before their retention ended.")
	m.refused = counter("refused_batches_total", "Batches refused for lack of space.")
	m.throttled = counter("throttle_seconds_total", "Time by which producers were slowed.")
	m.paused = counter("paused_fetches_total",
		"Fetched partition responses that a follower did not append for lack of space.")
	return m
}

func (m *metrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.used
	out <- m.limit
	out <- m.stage
	for _, c := range m.counters {
		c.Describe(out)
	}
}

// Collect measures the disks, because no pass runs on an idle node.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	cfg, b, set := m.k.current()
	if !set || !m.k.active.Load() {
		return
	}
	for _, c := range m.counters {
		c.Collect(out)
	}
	volumes, _ := m.k.measure(cfg, b) // a pass logs the error
	for _, v := range volumes {
		for desc, n := range map[*prometheus.Desc]int64{
			m.used: v.Used, m.limit: v.Limit(), m.stage: int64(v.Stage()),
		} {
			out <- prometheus.MustNewConstMetric(
				desc, prometheus.GaugeValue, float64(n), v.dirs[0].Path())
		}
	}
}

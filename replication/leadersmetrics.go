package replication

import "github.com/prometheus/client_golang/prometheus"

// The gauges of the partitions that this node leads. They are computed during a scrape.
var (
	ledDesc             = leaderDesc("leader_partitions", "Partitions that this node leads.")
	underReplicatedDesc = leaderDesc("under_replicated_partitions",
		"Partitions led here that have a replica outside the ISR.")
	underMinISRDesc = leaderDesc("under_min_isr_partitions",
		"Partitions led here whose ISR is below min.insync.replicas. They commit no records.")
	atMinISRDesc = leaderDesc("at_min_isr_partitions",
		"Partitions led here whose ISR has exactly min.insync.replicas members.")
)

func leaderDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("oncelog_replication_"+name, help, nil, nil)
}

// leaderMetrics is the prometheus.Collector of a Leaders.
type leaderMetrics struct {
	l                          *Leaders
	shrinks, expands, failures prometheus.Counter
}

func newLeaderMetrics(l *Leaders) *leaderMetrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(
			prometheus.CounterOpts{Name: "oncelog_replication_" + name, Help: help})
	}
	m := &leaderMetrics{
		l:       l,
		shrinks: counter("isr_shrinks_total", "ISR changes that removed lagging followers."),
		expands: counter("isr_expands_total", "ISR changes that added a follower."),
		failures: counter("isr_failed_updates_total",
			"Attempts to change an ISR that the controller rejected or did not answer."),
	}
	if l.o.Registerer != nil {
		l.o.Registerer.MustRegister(m)
	}
	return m
}

func (m *leaderMetrics) close() {
	if m.l.o.Registerer != nil {
		m.l.o.Registerer.Unregister(m)
	}
}

func (m *leaderMetrics) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(m, to) }

func (m *leaderMetrics) Collect(to chan<- prometheus.Metric) {
	var led, underReplicated, underMinISR, atMinISR float64
	for _, p := range m.l.partitions() {
		r, err := p.Leader().Replication(nil)
		if err != nil {
			continue
		}
		led++
		if r.ISR < r.Replicas {
			underReplicated++
		}
		if r.ISR < r.MinISR {
			underMinISR++
		} else if r.ISR == r.MinISR {
			atMinISR++
		}
	}
	to <- prometheus.MustNewConstMetric(ledDesc, prometheus.GaugeValue, led)
	to <- prometheus.MustNewConstMetric(underReplicatedDesc, prometheus.GaugeValue, underReplicated)
	to <- prometheus.MustNewConstMetric(underMinISRDesc, prometheus.GaugeValue, underMinISR)
	to <- prometheus.MustNewConstMetric(atMinISRDesc, prometheus.GaugeValue, atMinISR)
	to <- m.shrinks
	to <- m.expands
	to <- m.failures
	to <- m.l.throttle.bytes
	to <- m.l.throttle.waited
}

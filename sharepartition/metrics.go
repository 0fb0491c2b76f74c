package sharepartition

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	deliveries, redeliveries     prometheus.Counter
	acknowledgements             [ackRenew + 1]prometheus.Counter
	expired, failedWrites        prometheus.Counter
	deadLetters, lostDeadLetters prometheus.Counter
}

func newMetrics(r prometheus.Registerer, h *Host) *metrics {
	if r == nil {
		r = prometheus.NewRegistry()
	}
	opts := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "oncelog", Subsystem: "share", Name: name, Help: help}
	}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts(opts(name, help)))
		r.MustRegister(c)
		return c
	}
	m := &metrics{
		deliveries:   counter("deliveries_total", "Records that share consumers have acquired."),
		redeliveries: counter("redeliveries_total", "Deliveries of a record after its first."),
		expired:      counter("lock_timeouts_total", "Records whose locks have run out."),
		failedWrites: counter("failed_writes_total", "Writes of share state that have failed."),
		deadLetters:  counter("dead_letters_total", "Records written to dead-letter queues."),
		lostDeadLetters: counter("lost_dead_letters_total",
			"Records archived without a dead-letter record, because the queue refused it."),
	}
	acks := prometheus.NewCounterVec(prometheus.CounterOpts(opts("acknowledgements_total",
		"Records that share consumers have acknowledged, by type.")), []string{"type"})
	for kind, name := range []string{"gap", "accept", "release", "reject", "renew"} {
		m.acknowledgements[kind] = acks.WithLabelValues(name)
	}
	r.MustRegister(acks,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts(opts("sessions", "Open share sessions.")),
			func() float64 {
				h.mu.Lock()
				defer h.mu.Unlock()
				return float64(h.sessions)
			}),
		prometheus.NewGaugeFunc(
			prometheus.GaugeOpts(opts("partitions", "Share partitions in memory.")),
			func() float64 { return float64(len(h.partitions())) }))
	return m
}

func (m *metrics) delivered(ranges []Acquired) {
	for _, a := range ranges {
		n := float64(a.Last - a.First + 1)
		m.deliveries.Add(n)
		if a.Count > 1 {
			m.redeliveries.Add(n)
		}
	}
}

func (m *metrics) acknowledged(t ackCounts) {
	for kind, n := range t {
		if n > 0 {
			m.acknowledgements[kind].Add(float64(n))
		}
	}
}

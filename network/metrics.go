package network

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	bytesRead      prometheus.Counter
	bytesWritten   prometheus.Counter
	accepted       prometheus.Counter
	rejected       prometheus.Counter
	idleClosed     prometheus.Counter
	protocolErrors prometheus.Counter
	panics         prometheus.Counter
	logins         *prometheus.CounterVec
}

func newMetrics(
	r prometheus.Registerer, conns *connSet, pending *pendingSet, memory *memoryPool,
) metrics {
	if r == nil {
		r = prometheus.NewRegistry()
	}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		r.MustRegister(c)
		return c
	}
	gauge := func(name, help string, value func() float64) {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	gauge("oncelog_connections", "Open connections.",
		func() float64 { return float64(conns.count()) })
	gauge("oncelog_connections_unauthenticated",
		"Connections in their TLS handshake or first login.",
		func() float64 { return float64(pending.count()) })
	gauge("oncelog_request_memory_bytes",
		"Memory held by requests (bound: queued.max.request.bytes).",
		func() float64 { return float64(memory.inUse()) })
	logins := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "oncelog_authentications_total",
		Help: "Logins by result: success, failure, renewed, or expired without renewal.",
	}, []string{"listener", "result"})
	r.MustRegister(logins)
	return metrics{
		logins: logins,
		bytesRead: counter("oncelog_network_received_bytes_total",
			"Bytes received from clients."),
		bytesWritten: counter("oncelog_network_sent_bytes_total", "Bytes sent to clients."),
		accepted: counter("oncelog_connections_accepted_total",
			"Connections that were accepted."),
		rejected: counter("oncelog_connections_refused_total",
			"Connections that were closed at once because of max.connections.per.ip."),
		idleClosed: counter("oncelog_connections_idle_closed_total",
			"Connections closed after connections.max.idle.ms."),
		protocolErrors: counter("oncelog_connections_bad_total",
			"Connections closed because of a protocol error."),
		panics: counter("oncelog_request_panics_total", "Requests whose handler panicked."),
	}
}

package tlsconfig

import (
	"crypto/x509"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct{ expiry, stale *prometheus.Desc }

func newMetrics(listener string) metrics {
	labels := prometheus.Labels{"listener": listener}
	return metrics{
		expiry: prometheus.NewDesc("oncelog_tls_certificate_expiry_timestamp_seconds",
			"When the listener's certificate, or the first in its truststore, expires.",
			[]string{"store"}, labels),
		stale: prometheus.NewDesc("oncelog_tls_reload_failing",
			"1 while the listener's files are unusable and it keeps the previous ones.",
			nil, labels),
	}
}

// Describe implements prometheus.Collector.
func (s *Server) Describe(ch chan<- *prometheus.Desc) {
	ch <- s.metrics.expiry
	ch <- s.metrics.stale
}

// Collect implements prometheus.Collector. It notices new files even on an idle listener.
func (s *Server) Collect(ch chan<- prometheus.Metric) {
	m := s.refresh()
	stores := map[string][]*x509.Certificate{"keystore": m.leaves(), "truststore": m.trusted}
	for name, certs := range stores {
		if len(certs) > 0 {
			ch <- prometheus.MustNewConstMetric(s.metrics.expiry, prometheus.GaugeValue,
				float64(firstToExpire(certs).NotAfter.Unix()), name)
		}
	}
	stale := 0.0
	if s.stale.Load() {
		stale = 1
	}
	ch <- prometheus.MustNewConstMetric(s.metrics.stale, prometheus.GaugeValue, stale)
}

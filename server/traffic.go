package server

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol/report"
)

// A trafficReporter sums the node's counters. It reads no partition.
type trafficReporter struct {
	latency []prometheus.Observer // by API key
	network *network.Service
}

func (h *handlers) reportTraffic(context.Context, *network.Request, string) (any, error) {
	m := h.produce.metrics
	m.mu.RLock()
	t := m.deleted
	for _, c := range m.topics {
		c.addTo(&t)
	}
	m.mu.RUnlock()
	t.TimeMillis, t.Connections = time.Now().UnixMilli(), h.traffic.network.Stats().Connections
	t.BudgetTight = h.produce.budget.Tight()
	t.ProduceErrors, t.FetchErrors = m.produceErrors.sum(), m.fetchErrors.sum()
	for key, observer := range h.traffic.latency {
		var metric dto.Metric
		if series, ok := observer.(prometheus.Metric); !ok || series.Write(&metric) != nil {
			continue
		}
		switch count := metric.Histogram.GetSampleCount(); kmsg.Key(key) {
		case kmsg.Produce:
			t.Produces = count
			for _, b := range metric.Histogram.Bucket {
				t.ProduceLatency = append(t.ProduceLatency,
					report.Bucket{Seconds: b.GetUpperBound(), Count: b.GetCumulativeCount()})
			}
		case kmsg.Fetch, kmsg.ShareFetch:
			t.Fetches += count
		case kmsg.DescribeCluster:
		default:
			t.OtherRequests += count
		}
	}
	return t, nil
}

func (c *topicCounters) addTo(t *report.Traffic) {
	t.RecordsIn += c.recordsIn.Load()
	t.BytesIn += c.bytesIn.Load()
	t.BytesOut += c.bytesOut.Load()
}

func (c *errorCounters) sum() (n int64) {
	for _, count := range c.byCode.Range {
		n += count.(*atomic.Int64).Load()
	}
	return n
}

package groupapi

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/server/internal/handler"
)

// A Collector summarizes this node's groups on each scrape.
type Collector struct {
	Host *coordinator.Host[*groupcoordinator.Machine]
}

var groupStates = prometheus.NewDesc("oncelog_groups",
	"Groups that this node coordinates, by state.", []string{"state"}, nil)

func (c Collector) Describe(ch chan<- *prometheus.Desc) { ch <- groupStates }

func (c Collector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), handler.CollectWait)
	defer cancel()
	sum := groupcoordinator.Summary{}
	shards, _ := c.Host.Shards()
	for _, shard := range shards {
		part, err := groupcoordinator.SubmitSummarize(shard).Await(ctx)
		if err != nil {
			continue
		}
		for state, n := range part {
			sum[state] += n
		}
	}
	for state, n := range sum {
		ch <- prometheus.MustNewConstMetric(groupStates, prometheus.GaugeValue, float64(n), state)
	}
}

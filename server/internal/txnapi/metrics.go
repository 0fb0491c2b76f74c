package txnapi

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/internal/clock"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// A Collector summarizes this node's transactions on each scrape.
type Collector struct {
	Host  *coordinator.Host[*txncoordinator.Machine]
	Clock *clock.Clock
}

var (
	txnStates = prometheus.NewDesc("oncelog_transactional_ids",
		"Transactional ids that this node coordinates, by state.", []string{"state"}, nil)
	txnOldest = prometheus.NewDesc("oncelog_transaction_oldest_seconds",
		"Age of the oldest open transaction that this node coordinates; 0 if there is none.",
		nil, nil)
	txnAwaiting = prometheus.NewDesc("oncelog_transaction_awaiting_owner_seconds",
		"Age of the oldest open transaction without a timeout that this node coordinates.",
		[]string{"topic"}, nil)
)

func (c Collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- txnStates
	ch <- txnOldest
	ch <- txnAwaiting
}

func (c Collector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), handler.CollectWait)
	defer cancel()
	var sum txncoordinator.Summary
	shards, _ := c.Host.Shards()
	for _, shard := range shards {
		part, err := txncoordinator.SubmitSummarize(shard).Await(ctx)
		if err != nil {
			continue
		}
		for state, n := range part.States {
			sum.States[state] += n
		}
		if !part.OldestStart.IsZero() &&
			(sum.OldestStart.IsZero() || part.OldestStart.Before(sum.OldestStart)) {
			sum.OldestStart = part.OldestStart
		}
	}
	for state, n := range sum.States {
		ch <- prometheus.MustNewConstMetric(txnStates, prometheus.GaugeValue, float64(n),
			kmsg.TransactionState(state).String())
	}
	age := 0.0
	if !sum.OldestStart.IsZero() {
		age = c.Clock.Now().Sub(sum.OldestStart).Seconds()
	}
	ch <- prometheus.MustNewConstMetric(txnOldest, prometheus.GaugeValue, age)
	c.collectAwaiting(ctx, shards, ch)
}

func (c Collector) collectAwaiting(
	ctx context.Context, shards []*txncoordinator.Shard, ch chan<- prometheus.Metric,
) {
	ages := map[string]float64{}
	for _, shard := range shards {
		starts, _ := txncoordinator.SubmitAwaitingOwners(shard).Await(ctx)
		for topic, start := range starts {
			ages[topic] = max(ages[topic], c.Clock.Now().Sub(start).Seconds())
		}
	}
	for topic, age := range ages {
		ch <- prometheus.MustNewConstMetric(txnAwaiting, prometheus.GaugeValue, age, topic)
	}
}

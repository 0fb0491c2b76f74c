package server

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/internal/clock"
	"oncelog/txncoordinator"
)

// collectWait bounds how long a scrape waits for a coordinator.
const collectWait = time.Second

// A txnCollector summarizes this node's transactions on each scrape.
type txnCollector struct {
	host  *coordinator.Host[*txncoordinator.Machine]
	clock *clock.Clock
}

var (
	txnStates = prometheus.NewDesc("oncelog_transactional_ids",
		"Transactional ids that this node coordinates, by state.", []string{"state"}, nil)
	txnOldest = prometheus.NewDesc("oncelog_transaction_oldest_seconds",
		"Age of the oldest open transaction that this node coordinates; 0 if there is none.",
		nil, nil)
)

func (c txnCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- txnStates
	ch <- txnOldest
}

func (c txnCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), collectWait)
	defer cancel()
	var sum txncoordinator.Summary
	shards, _ := c.host.Shards()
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
		age = c.clock.Now().Sub(sum.OldestStart).Seconds()
	}
	ch <- prometheus.MustNewConstMetric(txnOldest, prometheus.GaugeValue, age)
}

// A groupCollector summarizes this node's groups on each scrape.
type groupCollector struct {
	host *coordinator.Host[*groupcoordinator.Machine]
}

var groupStates = prometheus.NewDesc("oncelog_groups",
	"Groups that this node coordinates, by state.", []string{"state"}, nil)

func (c groupCollector) Describe(ch chan<- *prometheus.Desc) { ch <- groupStates }

func (c groupCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), collectWait)
	defer cancel()
	sum := groupcoordinator.Summary{}
	shards, _ := c.host.Shards()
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

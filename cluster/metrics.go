package cluster

import (
	"slices"
	"strings"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"oncelog/internal/balance"
	"oncelog/protocol/report"
)

// metrics holds the controller's collectors. Gauges are evaluated at scrape time.
type metrics struct {
	registerer prometheus.Registerer
	collectors []prometheus.Collector
	writes     prometheus.Histogram
}

func newMetrics(r prometheus.Registerer, c *Controller) *metrics {
	leads := func() float64 {
		if c.raft.State() == raft.Leader {
			return 1
		}
		return 0
	}
	m := &metrics{registerer: r, writes: prometheus.NewHistogram(prometheus.HistogramOpts{
		Namespace: "oncelog", Subsystem: "controller", Name: "write_seconds",
		Help:    "Time to decide, write and apply one entry of the metadata log.",
		Buckets: prometheus.ExponentialBuckets(0.0005, 2, 12),
	})}
	m.collectors = []prometheus.Collector{
		m.writes,
		gauge("active", "1 if this node is the active controller (ActiveControllerCount).", leads),
		gauge("raft_term", "Current term of raft.",
			func() float64 { return float64(c.raft.CurrentTerm()) }),
		gauge("raft_last_index", "Index of the newest entry of the metadata log.",
			func() float64 { return float64(c.raft.LastIndex()) }),
		gauge("raft_commit_index", "Index up to which the metadata log is committed.",
			func() float64 { return float64(c.raft.CommitIndex()) }),
		gauge("raft_applied_index", "Index up to which the metadata log is applied.",
			func() float64 { return float64(c.raft.AppliedIndex()) }),
		gauge("topics", "Topics of the cluster (GlobalTopicCount).",
			func() float64 { return float64(c.Image().NumTopics()) }),
		gauge("partitions", "Partitions of the cluster (GlobalPartitionCount).",
			func() float64 { return float64(c.Image().NumPartitions()) }),
		gauge("acls", "ACLs of the cluster.",
			func() float64 { return float64(c.Image().acls.Len()) }),
		gauge("delegation_tokens", "Delegation tokens, including expired ones until the sweep.",
			func() float64 { return float64(c.Image().tokens.Len()) }),
	}
	m.collectors = append(m.collectors, c.voting.collectors()...)
	if r != nil {
		r.MustRegister(m.collectors...)
	}
	return m
}

func gauge(name, help string, value func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "oncelog", Subsystem: "controller", Name: name, Help: help,
	}, value)
}

func (c memberVoter) collectors() []prometheus.Collector {
	return append(c.disputeGauges(),
		suspectCollector{c.Controller}, c.balancerMoves,
		balancerGauge("planned_moves",
			"Reassignments that the balancer has planned and not started.", c,
			func(r *report.Management) int { return r.Planned }),
		balancerGauge("blocked", "Rebuilds, drains and removals that wait for an operator.", c,
			func(r *report.Management) int {
				return len(slices.DeleteFunc(r.Waits, func(w report.Wait) bool {
					return w.Remedy == ""
				}))
			}),
		gauge("voters_reachable", "Voters that answer this node, including itself.",
			func() float64 { return float64(c.member.Reachable()) }),
		gauge("voters", "Voters of the metadata quorum (NumberOfVoters).",
			func() float64 { return float64(len(c.voters())) }),
		gauge("observers", "Nodes that follow the metadata and are not voters (NumberOfObservers).",
			func() float64 { return float64(max(len(c.nodes())-len(c.voters()), 0)) }),
		gauge("is_voter", "1 if this node is a voter, and 0 if it is an observer.", func() float64 {
			if slices.Contains(c.voters(), c.options.NodeID) {
				return 1
			}
			return 0
		}),
		gauge("active_brokers", "Registered brokers that are not fenced (ActiveBrokerCount).",
			c.countBrokers(func(b *Broker) bool { return !b.Fenced })),
		gauge("fenced_brokers", "Registered brokers that are fenced (FencedBrokerCount).",
			c.countBrokers(func(b *Broker) bool { return b.Fenced })),
		gauge("cordoned_brokers", "Registered brokers that get no new replicas.",
			c.countBrokers(func(b *Broker) bool { return c.Image().closed(b) })),
		gauge("offline_partitions", "Partitions without a leader (OfflinePartitionsCount).",
			c.countPartitions(func(p *Partition) bool { return p.Leader < 0 })),
		gauge("fragile_internal_topics",
			"Internal topics that would not survive the loss of a broker; 0 with only one broker.",
			func() float64 {
				im := c.Image()
				cfg := im.BrokerConfig(c.options.Config, c.options.NodeID)
				return float64(im.fragileInternalTopics(cfg))
			}),
		gauge("moving_partitions", "Partitions with a reassignment in progress.",
			c.countPartitions((*Partition).Moving)),
		c.blockedReassignments(waitsForLeader), c.blockedReassignments(waitsForBroker),
		c.blockedReassignments(waitsForReplica),
		gauge("preferred_leader_imbalance",
			"Partitions not led by their first replica (PreferredReplicaImbalanceCount).",
			c.countPartitions(func(p *Partition) bool { return p.Leader != p.Replicas[0] })),
	)
}

// balancerGauge returns a gauge that is 0 except on an active controller with something to manage.
func balancerGauge(
	name, help string, c memberVoter, value func(*report.Management) int,
) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "oncelog", Subsystem: "balancer", Name: name, Help: help,
	}, func() float64 {
		m := c.manager.Load()
		im := c.Image()
		if m == nil || !im.Drains() && !m.config(im).Bool(balancerEnable) {
			return 0
		}
		return float64(value(new(m.describe(false))))
	})
}

func newBalancerMoves() *prometheus.CounterVec {
	moves := prometheus.NewCounterVec(prometheus.CounterOpts{
		Namespace: "oncelog", Subsystem: "balancer", Name: "moves_total",
		Help: "Reassignments that the balancer has started on this node, by their reason.",
	}, []string{"reason"})
	for _, why := range balance.Reasons() {
		moves.WithLabelValues(string(why))
	}
	return moves
}

func (c *Controller) blockedReassignments(reason string) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "oncelog", Subsystem: "controller", Name: "blocked_moves",
		Help: "Reassignments that cannot progress: no_leader, broker_down or " +
			"replica_offline.",
		ConstLabels: prometheus.Labels{"reason": reason},
	}, c.countPartitions(func(p *Partition) bool { return c.Image().obstacle(p) == reason }))
}

var suspectDesc = prometheus.NewDesc("oncelog_controller_suspect",
	"1 if the active controller suspects the node.", []string{"suspect", "evidence"}, nil)

type suspectCollector struct{ c *Controller }

func (suspectCollector) Describe(ch chan<- *prometheus.Desc) { ch <- suspectDesc }

func (sc suspectCollector) Collect(ch chan<- prometheus.Metric) {
	suspects := sc.c.Suspects()
	for _, n := range sc.c.member.Nodes() {
		id := n.ID
		value := 0.0
		evidence := ""
		for _, s := range suspects {
			if s.Node == id {
				value = 1
				evidence = strings.ToValidUTF8(s.Evidence, "?")
			}
		}
		ch <- prometheus.MustNewConstMetric(suspectDesc, prometheus.GaugeValue, value,
			brokerName(id), evidence)
	}
}

func (c *Controller) countBrokers(match func(*Broker) bool) func() float64 {
	return func() (n float64) {
		for _, b := range c.Image().Brokers() {
			if match(b) {
				n++
			}
		}
		return n
	}
}

func (c *Controller) countPartitions(match func(*Partition) bool) func() float64 {
	return func() (n float64) {
		for t := range c.Image().Topics() {
			for i := range t.Partitions {
				if match(&t.Partitions[i]) {
					n++
				}
			}
		}
		return n
	}
}

func (m *metrics) close() {
	if m.registerer == nil {
		return
	}
	for _, c := range m.collectors {
		m.registerer.Unregister(c)
	}
}

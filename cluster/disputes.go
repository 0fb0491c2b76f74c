package cluster

import (
	"cmp"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/cluster/quorum"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// Disputes returns those that this node and the nodes that it watches have met.
func (c *Controller) Disputes() (all []report.Dispute) {
	if c.member == nil {
		return nil
	}
	for _, d := range c.member.Disputes() {
		all = append(all, describeDispute(d))
	}
	return all
}

func describeDispute(d quorum.Dispute) report.Dispute {
	r := report.Dispute{Kind: prose.Visible(string(d.Kind)), Node: d.Node}
	at := prose.Visible(cmp.Or(d.Address, "an unknown address"))
	switch d.Kind {
	case quorum.Cloned:
		r.Text = fmt.Sprintf("a copy of node %d was started as %s, and was refused", d.Node, at)
		r.Remedy = `To add that machine to the cluster, run "oncelog join" on it.`
		r.Settled = true
	case quorum.Outdated:
		r.Text = fmt.Sprintf("node %d was started at %s from what may be an old copy of its disk, "+
			"and has stopped", d.Node, at)
		r.Remedy = "Start it with its newer disk. Its log says how to go on with the copy."
		r.Settled = true
	case quorum.Forked:
		r.Text = fmt.Sprintf("node %d has metadata that the controller lacks, and was refused: "+
			"the disks of other nodes have gone back in time", d.Node)
		r.Remedy = fmt.Sprintf(`To keep its metadata, run "oncelog cluster recover" on node %d. `+
			`To keep the cluster's, run "oncelog join TOKEN --replace %[1]d" there.`, d.Node)
	case quorum.Behind:
		r.Text = fmt.Sprintf("node %d does not lead, because its disk has gone back in time and "+
			"node %d has newer metadata", d.Node, d.Holder)
		r.Remedy = fmt.Sprintf(`Stop node %d, and run "oncelog cluster recover" on it.`, d.Holder)
	case quorum.Abstains:
		r.Text = fmt.Sprintf("node %d does not vote, because its disk has gone back in time and "+
			"node %d may have what it has lost", d.Node, d.Holder)
		r.Remedy = fmt.Sprintf(`Start node %d. If it is gone, run "oncelog cluster recover" on a `+
			"voter other than node %d.", d.Holder, d.Node)
	case quorum.Foreign:
		r.Text = fmt.Sprintf("node %d at %s belongs to another cluster, whose voters had the "+
			"addresses of this one", d.Node, at)
		r.Remedy = "Stop the nodes of one of the two clusters."
	case quorum.Alone:
		r.Text = fmt.Sprintf("a single broker runs at %s, the address of node %d, and may take "+
			"the writes of this cluster's clients", at, d.Node)
		r.Remedy = fmt.Sprintf(`Stop it, or run "oncelog node remove %d".`, d.Node)
	case quorum.Emptied:
		r.Text = fmt.Sprintf("node %d has started alone at %s, with an empty or an old disk, and "+
			"was stopped", d.Node, at)
		r.Remedy = fmt.Sprintf(`Bring its disk back, or run "oncelog join TOKEN --replace %d" `+
			"there.", d.Node)
		r.Settled = true
	default:
		r.Text = fmt.Sprintf("node %d is in a dispute that this release does not know", d.Node)
		r.Remedy = "See the logs of the voters."
	}
	return r
}

// disputeGauges count the disputes by their kind.
func (c *Controller) disputeGauges() (gauges []prometheus.Collector) {
	for _, kind := range []quorum.DisputeKind{
		quorum.Abstains, quorum.Alone, quorum.Behind, quorum.Cloned, quorum.Emptied, quorum.Foreign,
		quorum.Forked, quorum.Outdated,
	} {
		gauges = append(gauges, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "oncelog", Subsystem: "controller", Name: "disputes",
			Help: "Nodes that disagree about the cluster (abstains, alone, behind, foreign, " +
				"fork), or were refused (clone, emptied, outdated).",
			ConstLabels: prometheus.Labels{"kind": string(kind)},
		}, func() (n float64) {
			for _, d := range c.member.Disputes() {
				if d.Kind == kind {
					n++
				}
			}
			return n
		}))
	}
	return gauges
}

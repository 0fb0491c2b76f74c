package explain

import (
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/prose"
	"oncelog/internal/spelling"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// nearest returns the name among others that name is probably a typo of, or "".
func nearest(name string, others []string) string {
	if len(name) > 300 { // the cost is quadratic
		return ""
	}
	return spelling.Nearest(name, slices.DeleteFunc(slices.Clone(others),
		func(other string) bool { return other == name }))
}

func (f *facts) createTopic(name string) string {
	if protocol.CheckTopicName(name) != nil {
		return ""
	}
	return f.command("topic create", &name)
}

func unknownName(f *facts) []Finding {
	if f.exists {
		return nil
	}
	x := Finding{Code: "unknown", Severity: Standstill}
	x.Cause = text("There is no %s %s.", f.noun(), quoted(f.name))
	switch f.subject {
	case Group:
		x.show("A group exists from its first member or commit until its offsets expire.")
		x.Remedy = "Check the consumer's group.id and bootstrap.servers, and that it calls poll."
	case Transaction:
		x.show("No producer has initialized it, or it has expired.")
		x.Remedy = "Check the producer's transactional.id, and that it calls initTransactions."
	case Topic:
		x.show("The cluster has %s that this user may see.", prose.Count(len(f.others), "topic"))
		for t := range f.problems(report.Failed) {
			x.show("Client %s asked for it %s.", clientName(t.client), f.often(t))
		}
		x.Remedy = "Check the name, or create it:"
		x.Commands = []string{f.createTopic(f.name)}
	}
	if f.suggestion != "" {
		x.Remedy = text("Did you mean %s?", quoted(f.suggestion))
		x.Commands = []string{f.command("explain "+string(f.subject), &f.suggestion)}
	}
	return []Finding{x}
}

// awaitedTopics finds a consumer of librdkafka, which does not join while its topics are missing.
func awaitedTopics(f *facts) []Finding {
	x := Finding{
		Code: "missing-topic", Severity: Standstill,
		Cause:  "The consumer does not join, because its topic does not exist.",
		Remedy: "Correct the name in the application, or create the topic:",
	}
	for t := range f.problems(report.Failed) {
		if !withMembers(f) && t.client.OnlyAsked() && !t.resolved() &&
			t.Code == kerr.UnknownTopicOrPartition.Code {
			x.show("Client %s looked for the group, and asked for the topic %s %s.",
				clientName(t.client), quoted(t.Topic), f.often(t))
			x.run(f.createTopic(t.Topic))
		}
	}
	return withEvidence(x)
}

func missingTopics(f *facts) []Finding {
	x := Finding{
		Code: "missing-topic", Severity: Warning,
		Cause:  "The group subscribes to a topic that does not exist.",
		Remedy: "Correct the name in the application, or create the topic:",
	}
	for _, t := range f.topics {
		if !t.missing {
			continue
		}
		line := text("There is no topic %s.", quoted(t.name))
		if len(x.Evidence) < maxEvidence {
			if meant := nearest(t.name, f.topicNames); meant != "" {
				line += text(" Did you mean %s?", quoted(meant))
			}
		}
		x.show("%s", line)
		x.run(f.createTopic(t.name))
	}
	x.stallIf(!f.advancing() || aStreamsGroup(f))
	return withEvidence(x)
}

func replicas(f *facts) []Finding {
	fix := "Start the nodes that are down. This shows them, and why replicas are behind:"
	status := []string{f.command("cluster", nil)}
	offline := Finding{
		Code: "no-leader", Severity: Standstill, Remedy: fix, Commands: status,
		Cause: "A partition has no working leader, so nobody can read or write it.",
	}
	thin := Finding{
		Code: "under-min-isr", Severity: Standstill, Remedy: fix, Commands: slices.Clone(status),
		Cause: "A partition has too few in-sync replicas: it rejects writes with acks=all, and " +
			"consumers get nothing new.",
	}
	electable := false
	for _, p := range f.partitions {
		name := partitionName(p.TopicPartition)
		needed := f.topic(p.Topic).minISR
		switch {
		case p.leader >= 0 && f.isRestoring(p.Topic):
		case p.leader < 0 && len(p.awaited) > 0:
			offline.show("%s has no leader. Its replicas are on the nodes %v, and it waits for %v.",
				name, p.replicas, p.awaited)
			electable = electable || len(p.awaited) < len(p.replicas)
		case p.leader < 0:
			offline.show("%s has no leader. Its replicas are on the nodes %v.", name, p.replicas)
		case p.End < 0 && p.Error != "":
			offline.show("Node %d leads %s, but returns no offsets: %s", p.leader, name, p.Error)
		case len(p.isr) < min(int(needed), len(p.replicas)-p.adding):
			thin.show("Of the replicas %v of %s, only %v are in sync. min.insync.replicas is %d.",
				p.replicas, name, p.isr, needed)
		}
	}
	if electable {
		offline.Remedy = "Start the nodes that it waits for; the first command shows them. The " +
			"second goes on with the longest running log, and gives up the records that it lacks:"
		offline.run(f.command("cluster elect", nil))
	}
	return withEvidence(offline, thin)
}

func stalledReassignments(f *facts) []Finding {
	if len(f.moves.Partitions) == 0 {
		return nil
	}
	x := Finding{
		Code: "moving", Severity: Healthy,
		Cause: "Replicas are moving to other nodes. Clients are served meanwhile.",
	}
	x.show("%s.", f.moves.Summary())
	for _, w := range f.moves.Waits() {
		x.show("%s", w)
		if w.Stalled {
			x.Code = "move-stalled"
			x.Severity = Warning
			x.Remedy = w.Remedy
			x.Cause = "A reassignment is stalled. The old replicas still serve the clients."
		}
	}
	return []Finding{x}
}

func diskBudget(f *facts) []Finding {
	x := Finding{
		Code: "disk-budget", Severity: Warning,
		Cause:    "A node is near its disk budget, so it slows or refuses producers.",
		Commands: []string{f.command("disk", nil)},
	}
	for _, node := range slices.Sorted(maps.Keys(f.disks)) {
		leads := func(p partitionFacts) bool { return p.leader == node }
		if f.subject != Transaction && !slices.ContainsFunc(f.partitions, leads) {
			continue
		}
		for _, d := range f.disks[node].Disks {
			if d.Stage == report.StageSlowing || d.Stage == report.StageRefusing {
				x.show("Node %d is %s writes to %s: it uses %d of %d bytes.",
					node, d.Stage, prose.Abridge(d.Dirs), d.UsedBytes, d.LimitBytes)
				x.Remedy = d.Advice
				x.stallIf(d.Stage == report.StageRefusing && !f.advancing())
			}
		}
	}
	return withEvidence(x)
}

// idle notes that nothing is produced. That is not a fault, but explains a consumer without output.
func idle(f *facts) []Finding {
	x := Finding{
		Code: "nobody-produces", Severity: Healthy,
		Cause: "Nobody produces, so there is nothing new to read.",
	}
	written := map[string]bool{}
	for _, p := range f.partitions {
		if p.firstRecent < p.End || p.Lag.Records > 0 || p.End < 0 || f.tierMayFail(&p) {
			return nil
		}
		written[p.Topic] = written[p.Topic] || p.End > 0
	}
	for _, t := range f.topics {
		switch last := f.lastProduce(t.name); {
		case t.missing:
		case last < f.Patience:
			return nil
		case written[t.name] && last < math.MaxInt64:
			x.show("The last write to %s was %s ago.", t.name, span(last))
		case written[t.name]:
			x.show("%s has no record from the last %s.", t.name, span(f.Patience))
		default:
			x.show("%s has never had a record.", t.name)
			if len(x.Evidence) < maxEvidence {
				if meant := nearest(t.name, f.topicNames); meant != "" {
					x.show("A typo may have created it: there is also %s.", quoted(meant))
				}
			}
		}
	}
	if aShareGroup(f) && len(x.Evidence) > 0 {
		x.show("A new share group skips older records, unless its share.auto.offset.reset is set.")
	}
	return withEvidence(x)
}

package explain

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

const pollFix = "It is busy or blocked between two polls: look at its threads, or restart it. " +
	"If its work takes that long, lower max.poll.records."

// waitFindings holds the finding for each thing that a group may wait for.
var waitFindings = map[report.Duty]Finding{
	report.DutyJoin: {
		Code: "not-rejoined", Cause: "The rebalance waits for a member that has not rejoined.",
		Remedy: pollFix,
	},
	report.DutySync: {
		Code: "leader-not-synced", Cause: "The rebalance waits for the leader's assignments.",
		Remedy: "The leader's assignor is blocked or fails: look at its log, or restart it.",
	},
	report.DutyRevoke: {
		Code: "not-revoked", Remedy: pollFix,
		Cause: "The rebalance waits for a member that does not give up its partitions.",
	},
	report.DutyReturn: {
		Code:   "static-member-away",
		Cause:  "A static member has left, and its partitions wait for it.",
		Remedy: "Start it again with the same group.instance.id, or wait for its session to end.",
	},
	"": {
		Code:  "silent-member",
		Cause: "A member has stopped sending heartbeats, but keeps its partitions.",
		Remedy: "It has crashed or is cut off. Others take over when its session ends, which is " +
			"sooner with a lower session timeout.",
	},
}

// silent reports whether a member has sent no heartbeat for half of its session.
func silent(m report.GroupMember, now time.Time) bool {
	return !m.Heard.IsZero() && now.Sub(m.Heard) > m.SessionEnds.Sub(now)
}

func heldRebalance(f *facts) (found []Finding) {
	for _, duty := range []report.Duty{
		report.DutyJoin, report.DutySync, report.DutyRevoke, report.DutyReturn, "",
	} {
		x := waitFindings[duty]
		x.Severity = Standstill
		for _, m := range f.history.Members {
			name := text("Member %s (client %s)", quoted(m.ID), who(m.ClientID, m.Host))
			switch {
			case m.Owes != duty:
			case duty != "" && f.since(m.Since) >= f.hold():
				x.show("%s has held it up for %s, and was last heard %s ago. The group waits "+
					"another %s at most.", name, span(f.since(m.Since)),
					span(f.since(cmp.Or(m.Heard, m.Since))), span(-f.since(m.Until)))
			case duty == "" && silent(m, f.history.Now):
				x.show("%s was last heard %s ago. Its session ends in %s.",
					name, span(f.since(m.Heard)), span(-f.since(m.SessionEnds)))
			}
		}
		found = append(found, withEvidence(x)...)
	}
	return found
}

// What a member did, and the fix if that happens repeatedly.
var changes = map[report.Change]struct{ verb, fix string }{
	report.Left: {"left", "Find out why the consumers stop. An application should keep one " +
		"consumer open, and with group.instance.id it can restart without a rebalance."},
	report.SessionExpired: {"was removed because its heartbeats stopped", "The consumers crash, " +
		"pause or lose the network. Look at their logs, or raise the session timeout."},
	report.TooSlow: {"was removed because it did not poll in time",
		"Lower max.poll.records or raise max.poll.interval.ms, so that a consumer polls in time."},
	report.Rejoined: {"started a rebalance", "Give all members the same, steady subscription."},
	report.Replaced: {"took over an instance id", "Give each consumer its own group.instance.id."},
}

// changeOf is the event's change. Java's consumer leaves by itself when it has not polled in time.
func changeOf(e report.GroupEvent) report.Change {
	if e.Change == report.Left && strings.Contains(e.Reason, "poll timeout") {
		return report.TooSlow
	}
	return e.Change
}

func (f *facts) describeEvent(e report.GroupEvent) string {
	line := text("%s ago, client %s %s", span(f.since(e.Time)), who(e.ClientID, e.Host),
		changes[changeOf(e)].verb)
	if e.Reason != "" {
		line += ": " + quoted(e.Reason)
	}
	return line + "."
}

// churn looks for members that go and come back. Members that stop together count once.
func churn(f *facts) []Finding {
	const (
		rounds = 3
		window = 30 * time.Minute
		quiet  = 6 * time.Minute
	)
	x := Finding{Code: "endless-rebalances", Severity: Warning}
	x.Cause = "The group rebalances again and again, because its members keep leaving."
	counts := map[report.Change]int{}
	back := true
	var worst report.Change
	for _, e := range f.history.Events {
		change := changeOf(e)
		if change == report.Joined || f.since(e.Time) > window {
			back = true
			continue
		}
		x.Evidence = slices.Insert(x.Evidence, 0, f.describeEvent(e))
		if back || change == report.Rejoined || change == report.Replaced {
			counts[change]++
			if counts[change] >= counts[worst] {
				worst = change
			}
		}
		back = false
	}
	// A rolling restart and a cooperative rebalance look the same, but the group advances.
	routine := worst != report.TooSlow && worst != report.SessionExpired
	if counts[worst] < rounds || f.settledFor() > quiet ||
		routine && (f.advancing() || f.settledFor() > f.Patience) {
		return nil
	}
	x.Remedy = changes[worst].fix
	waits := func(p partitionFacts) bool { return f.overdue(&p) > 0 }
	x.stallIf(!f.working() || slices.ContainsFunc(f.partitions, waits))
	return []Finding{x}
}

func noMember(f *facts) []Finding {
	if f.working() {
		return nil
	}
	x := Finding{
		Code: "no-member", Severity: Warning, Cause: "No consumer is running in the group.",
		Remedy: text("Start a consumer with group.id %s.", quoted(f.name)),
	}
	for _, e := range slices.Backward(f.history.Events) {
		if e.Change != report.Joined {
			x.show("%s", f.describeEvent(e))
			break
		}
	}
	some, _ := f.group.LagKnown()
	x.stallIf(!some || f.group.Lag.Records > 0)
	waiting := "no offsets"
	if some {
		waiting = prose.Count(f.group.Lag.Records, "record") + " waiting"
	}
	x.show("The group is %s, with %s.", f.group.State, waiting)
	return []Finding{x}
}

func topology(f *facts) []Finding {
	missing := slices.ContainsFunc(f.topics, func(t topicFacts) bool { return t.missing })
	creating := strings.HasPrefix(f.history.Problem, "Internal topics") && f.settledFor() < f.hold()
	if f.history.Problem == "" || missing || creating {
		return nil
	}
	return []Finding{{
		Code: "not-ready", Severity: Standstill, Evidence: []string{f.history.Problem},
		Cause: "The streams group cannot run its topology, so its members get no tasks.",
		Remedy: "Topics that are joined need the same number of partitions, and the application " +
			"needs CREATE for its internal topics. After a shutdown, stop all instances first.",
	}}
}

func assignment(f *facts) []Finding {
	if f.group.State != "Stable" || f.settledFor() < f.hold() || len(f.partitions) == 0 {
		return nil
	}
	unowned := Finding{
		Code: "unowned-partition", Severity: Warning,
		Cause: "A partition is assigned to no member.",
		Remedy: "Members notice new partitions after metadata.max.age.ms, or when one restarts. " +
			"Otherwise check their partition.assignment.strategy and subscriptions.",
	}
	for i := range f.partitions {
		if p := &f.partitions[i]; len(p.Members) == 0 && !aStreamsGroup(f) {
			unowned.show("%s has no owner. It ends at offset %d.", partitionName(p.TopicPartition),
				p.End)
			unowned.stallIf(f.overdue(p) > 0)
		}
	}
	spare := Finding{
		Code: "more-members-than-partitions", Severity: Warning,
		Cause: text("The group has %s for %s, so some get nothing.",
			prose.Count(len(f.group.Members), "member"),
			prose.Count(len(f.partitions), "partition")),
		Remedy: "They take over if another fails. To give them work, add partitions, which " +
			"changes the partition of a key:",
	}
	if len(f.group.Members) > len(f.partitions) && !aShareGroup(f) && !aStreamsGroup(f) {
		for _, m := range f.group.Members {
			if len(m.Assigned) == 0 {
				spare.show("Member %s (client %s) has no partition.", quoted(m.ID),
					who(m.ClientID, m.Host))
			}
		}
		for _, t := range f.topics {
			spare.run(f.command("topic grow", &t.name,
				flag{"--partitions", text("%d", len(f.group.Members))}))
		}
	}
	return withEvidence(unowned, spare)
}

// owner returns the name of the first member that has p.
func (f *facts) owner(p *partitionFacts) string {
	for _, m := range f.group.Members {
		if slices.Contains(p.Members, m.ID) {
			return "Client " + who(m.ClientID, m.Host)
		}
	}
	return "Its consumer"
}

func shareLocks(f *facts) []Finding {
	x := Finding{
		Code: "locks-exhausted", Severity: Standstill,
		Cause: "Members hold all the records that a partition may have in flight, and do not " +
			"acknowledge them.",
		Remedy: "Look at that member, or stop it, which releases its records. Let members " +
			"acknowledge sooner, or raise the group's share.partition.max.record.locks.",
	}
	var holders []string
	for _, c := range f.own {
		last := lastUse(c, "ShareFetch", "ShareAcknowledge")
		if c.Open > 0 && !last.IsZero() && f.ago(last) >= f.hold() {
			holders = append(holders, text("Client %s has neither fetched nor acknowledged for %s.",
				clientName(c), span(f.ago(last))))
		}
	}
	for _, p := range f.partitions {
		q := p.queue
		if len(holders) > 0 && q.Locked > 0 && q.Waiting > 0 &&
			q.End-q.Start-q.Waiting >= f.lockLimit && f.lockLimit > 0 {
			x.show("%s has %s locked from offset %d on, and %d waiting. The limit is %d.",
				partitionName(p.TopicPartition), prose.Count(q.Locked, "record"), q.Start,
				q.Waiting, f.lockLimit)
		}
	}
	if len(x.Evidence) > 0 {
		x.Evidence = append(x.Evidence, holders...)
	}
	return withEvidence(x)
}

package explain

import (
	"cmp"
	"slices"
	"strings"

	"oncelog/internal/prose"
	"oncelog/survey"
)

// A check looks for one kind of cause.
type check struct {
	name    string // as listed under "Passed"
	applies func(*facts) bool
	needs   []source
	run     func(*facts) []Finding
}

func always(*facts) bool           { return true }
func exists(f *facts) bool         { return f.exists }
func anyGroup(f *facts) bool       { return f.subject == Group }
func aGroup(f *facts) bool         { return anyGroup(f) && f.exists }
func aShareGroup(f *facts) bool    { return f.group.Type == survey.ShareGroup }
func aStreamsGroup(f *facts) bool  { return f.group.Type == survey.StreamsGroup }
func withOffsets(f *facts) bool    { return aGroup(f) && !aShareGroup(f) }
func withMembers(f *facts) bool    { return len(f.group.Members) > 0 }
func aTransaction(f *facts) bool   { return f.subject == Transaction && f.exists }
func aTopicOrGroup(f *facts) bool  { return f.subject != Transaction && f.exists }
func withPartitions(f *facts) bool { return len(f.partitions) > 0 }
func withTrend(f *facts) bool      { return aGroup(f) && f.group.Progress.Trend != "" }

func needs(sources ...source) []source { return sources }

// checks is ordered from causes to their symptoms. A missing right, for example, also leaves a
// group without members.
var checks = []check{
	{"leaders and in-sync replicas", withPartitions, needs(fromTopics, fromSettings), replicas},
	{"disk budget", exists, needs(fromDisks), diskBudget},
	{"tiered records", withTiers, needs(fromBucket), tieredRecords},
	{"restores", withRestores, needs(fromBucket), restores},
	{"ACLs", always, needs(fromClients), denials},
	{"advertised address", always, needs(fromClients), advertised},
	{"logins", always, needs(fromClients), logins},
	{"joining", anyGroup, needs(fromClients), refusedJoins},
	{"offset retention", anyGroup, needs(fromCoordinator), expiredOffsets},
	{"", anyGroup, nil, awaitedTopics},
	{"", always, nil, unknownName},
	{"subscribed topics", withMembers, needs(fromTopics), missingTopics},
	{"topology", aStreamsGroup, needs(fromCoordinator), topology},
	{"transaction timeout", aTransaction, needs(fromCoordinator), timedOut},
	{"fencing", exists, needs(fromClients), fenced},
	{"rebalance", withMembers, needs(fromCoordinator), heldRebalance},
	{"pending offsets", withOffsets, needs(fromCoordinator), pendingOffsets},
	{"open transactions", exists, needs(fromTransactions), openTransactions},
	{"steady membership", aGroup, needs(fromCoordinator), churn},
	{"offsets within the log", withOffsets, needs(fromTopics), offsetsOutOfRange},
	{"reset policy", withOffsets, needs(fromClients, fromCoordinator), resetPolicy},
	{"members", aGroup, nil, noMember},
	{"quotas", exists, needs(fromClients, fromQuotas), quotas},
	{"record sizes", exists, needs(fromClients, fromSettings), recordSizes},
	{"other errors", exists, needs(fromClients), otherErrors},
	{"record locks", aShareGroup, needs(fromQueues, fromClients), shareLocks},
	{"assignment", withMembers, needs(fromTopics), assignment},
	{"progress", aGroup, needs(fromTopics, fromCoordinator, fromClients), progress},
	{"lag trend", withTrend, nil, fallingBehind},
	{"", always, nil, stalledReassignments},
	{"new records", aTopicOrGroup, needs(fromTopics), idle},
}

// judge runs the checks. A check with a missing source still runs, on the other facts.
func (f *facts) judge() Explanation {
	e := Explanation{
		Subject: f.subject, Name: f.name, Exists: f.exists, Verdict: Healthy,
		Findings: []Finding{}, InOrder: []string{},
	}
	if len(f.unreachable) > 0 {
		e.Findings = append(e.Findings, unreachable(f))
		e.NotChecked = []Gap{{[]string{"everything else"}, "no node can be reached"}}
	} else {
		for _, c := range checks {
			if c.applies(f) {
				e.add(f, c)
			}
		}
	}
	slices.SortStableFunc(e.Findings, func(a, b Finding) int {
		return cmp.Compare(a.Severity.rank(), b.Severity.rank())
	})
	for i := range e.Findings {
		e.Findings[i].tidy()
	}
	if len(e.Findings) > 0 {
		e.Verdict = e.Findings[0].Severity
	}
	e.Summary = prose.Visible(f.summary(&e))
	return e
}

func (e *Explanation) add(f *facts, c check) {
	found := c.run(f)
	e.Findings = append(e.Findings, found...)
	if len(found) > 0 || c.name == "" {
		return
	}
	i := slices.IndexFunc(c.needs, func(s source) bool { return !f.has(s) })
	if i < 0 {
		e.InOrder = append(e.InOrder, c.name)
		return
	}
	reason := prose.Visible(f.missing[c.needs[i]])
	i = slices.IndexFunc(e.NotChecked, func(g Gap) bool { return g.Reason == reason })
	if i < 0 {
		i = len(e.NotChecked)
		e.NotChecked = append(e.NotChecked, Gap{Reason: reason})
	}
	e.NotChecked[i].Checks = append(e.NotChecked[i].Checks, c.name)
}

func (f *facts) noun() string {
	if f.subject == Transaction {
		return "transactional id"
	}
	return string(f.subject)
}

func (f *facts) summary(e *Explanation) string {
	title := strings.ToUpper(f.noun()[:1]) + f.noun()[1:] + " " + quoted(f.name)
	switch {
	case len(f.unreachable) > 0:
		return title + " cannot be examined."
	case !f.exists:
		return title + " does not exist."
	case e.Verdict == Standstill:
		title += " is stalled"
	case slices.ContainsFunc(e.Findings, func(x Finding) bool { return x.Code == lagGrows }):
		return title + " is falling behind: " + f.state(false) + "."
	case e.Verdict == Warning:
		title += " needs attention"
	case len(e.NotChecked) > 0:
		title += " is healthy as far as it was checked"
	default:
		title += " is healthy"
	}
	return title + ": " + f.state(e.Verdict != Standstill) + "."
}

func (f *facts) state(moving bool) string {
	switch f.subject {
	case Transaction:
		return text("%s, producer %d, epoch %d", f.txn.State, f.txn.ProducerID, f.txn.ProducerEpoch)
	case Topic:
		return prose.Count(len(f.partitions), "partition")
	}
	state := text("type %s, %s, %s", f.group.Type, f.group.State,
		prose.Count(len(f.group.Members), "member"))
	var lag int64
	for _, p := range f.partitions {
		lag += p.Lag.Records
	}
	if lag == 0 && f.waitsForBucket() { // A partition without an offset has no lag.
		return state + ", waiting for the bucket"
	}
	if some, _ := f.group.LagKnown(); !some {
		return state + ", no offsets"
	}
	if lag == 0 {
		return state + ", no lag"
	}
	state += ", " + prose.Count(lag, "record") + " behind"
	if moving && f.advancing() {
		state += " and advancing"
	}
	return state
}

// withEvidence returns the finding if it has evidence.
func withEvidence(findings ...Finding) []Finding {
	return slices.DeleteFunc(findings, func(f Finding) bool { return len(f.Evidence) == 0 })
}

// show adds a line of evidence.
func (f *Finding) show(format string, args ...any) {
	f.Evidence = append(f.Evidence, text(format, args...))
}

// run adds a command, unless the finding has it.
func (f *Finding) run(command string) {
	if len(f.Commands) < maxEvidence && !slices.Contains(f.Commands, command) {
		f.Commands = append(f.Commands, command)
	}
}

// stallIf raises the severity to Standstill if stalled is true.
func (f *Finding) stallIf(stalled bool) {
	if stalled {
		f.Severity = Standstill
	}
}

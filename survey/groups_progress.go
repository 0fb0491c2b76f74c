package survey

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"oncelog/protocol/report"
)

// Blocked is the trend of a group that waits for an open transaction.
const Blocked report.Trend = "blocked"

// blockedAfter is the age from which a transaction counts as blocking, as in package explain.
const blockedAfter = 15 * time.Second

// trends are in the order of their weight for a group that reads several topics.
var trends = []report.Trend{
	"", report.Steady, report.CatchingUp, report.FallingBehind, report.Stalled, Blocked,
}

// Progress tells whether a group keeps up with its topics.
type Progress struct {
	// Trend is "" if the coordinator has no history of the group, and no transaction blocks it.
	Trend  report.Trend `json:"trend,omitempty"`
	Topics []string     `json:"topics,omitempty"` // the topics that have this trend
	// PerMinute is the change of the lag in those topics, in offsets.
	PerMinute int64 `json:"perMinute,omitempty"`
	// AgeMillis is the lag in time: the age of the oldest record that waits. It is -1 if unknown.
	AgeMillis int64 `json:"ageMillis"`
	// History has the lag in offsets at each report.HistoryInterval of the last hour, the oldest
	// first, or -1 for a gap. It is set only if a single group is assessed.
	History []int64 `json:"history,omitempty"`
}

// Troubled reports whether the group needs attention.
func (p *Progress) Troubled() bool {
	return p != nil && slices.Index(trends, p.Trend) >= slices.Index(trends, report.FallingBehind)
}

// Words returns the trend for a person, such as "falling behind".
func (p *Progress) Words() string {
	return map[report.Trend]string{
		report.Steady: "steady", report.CatchingUp: "catching up", report.Stalled: "stalled",
		report.FallingBehind: "falling behind", Blocked: "blocked",
	}[p.Trend]
}

// byTopic yields the group's partitions of each topic. They must be sorted.
func (g Group) byTopic() iter.Seq2[string, []GroupPartition] {
	return func(yield func(string, []GroupPartition) bool) {
		for rest := g.Partitions; len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n].Topic == rest[0].Topic {
				n++
			}
			if !yield(rest[0].Topic, rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// AssessGroups sets the Progress of described groups, and the AgeMillis of their partitions. What
// the caller's rights or the broker do not reveal stays unknown.
func AssessGroups(ctx context.Context, c Cluster, groups []Group, counter *Counter) {
	addAges(ctx, c, groups, cmp.Or(counter, counter.Thorough()))
	blocked := blockingTransactions(ctx, c, groups, counter)
	series := lagSeriesOf(ctx, c, groups)
	for i := range groups {
		g := &groups[i]
		g.Progress = &Progress{AgeMillis: oldest(g.Partitions)}
		for topic, partitions := range g.byTopic() {
			s := series[seriesKey{g.ID, topic}]
			trend := confirm(s, partitions, len(g.Members) > 0)
			if slices.ContainsFunc(partitions, blocked) {
				trend = Blocked
			}
			g.Progress.add(s, topic, trend)
		}
	}
}

// AssessGroup is like AssessGroups for one group.
func AssessGroup(ctx context.Context, c Cluster, g Group, counter *Counter) Group {
	groups := []Group{g}
	AssessGroups(ctx, c, groups, counter)
	return groups[0]
}

func (p *Progress) add(s report.LagSeries, topic string, trend report.Trend) {
	if slices.Index(trends, trend) > slices.Index(trends, p.Trend) {
		p.Trend = trend
		p.Topics = nil
		p.PerMinute = 0
	}
	if trend == p.Trend && trend != "" {
		p.Topics = append(p.Topics, topic)
		if trend == s.Trend {
			p.PerMinute += s.PerMinute
		}
	}
	if more := len(s.Samples) - len(p.History); more > 0 {
		p.History = append(make([]int64, more), p.History...)
	}
	for i, lag := range s.Samples {
		if sum := &p.History[len(p.History)-len(s.Samples)+i]; lag < 0 || *sum < 0 {
			*sum = -1
		} else {
			*sum += lag
		}
	}
}

// oldest returns the highest age among partitions. It is -1 if records wait and none has an age.
func oldest(partitions []GroupPartition) int64 {
	age := int64(-1)
	unknown := false
	for _, p := range partitions {
		if p.AgeMillis != nil {
			age = max(age, *p.AgeMillis)
		}
		unknown = unknown || p.AgeMillis == nil && p.Lag.Records > 0
	}
	if unknown && age == 0 {
		return -1
	}
	return age
}

// confirm checks the trend of a series against the topic's partitions as they are now. The series
// is up to an interval old, and its offsets include markers and aborted records.
func confirm(s report.LagSeries, partitions []GroupPartition, hasMembers bool) report.Trend {
	var records int64
	stuck := false
	for _, p := range partitions {
		records += p.Lag.ReadCommitted
		stuck = stuck || p.Lag.ReadCommitted > 0 && p.AgeMillis != nil &&
			slices.Contains(s.Stuck, report.Position{Partition: p.Partition, Offset: p.Offset})
	}
	switch age := oldest(partitions); {
	case s.Trend == "":
	case records == 0, 0 <= age && age < time.Minute.Milliseconds(),
		s.Trend == report.Stalled && (!stuck || !hasMembers):
		return report.Steady
	}
	return s.Trend
}

// lagSeriesOf returns the history that the groups' coordinators have.
func lagSeriesOf(ctx context.Context, c Cluster, groups []Group) map[seriesKey]report.LagSeries {
	names := map[int32]string{}
	for _, g := range groups {
		names[g.Coordinator] = ""
		if len(groups) == 1 {
			names[g.Coordinator] = g.ID
		}
	}
	lists, _ := Each(ctx, names,
		func(ctx context.Context, node int32, name string) ([]report.LagSeries, error) {
			return Report[[]report.LagSeries](ctx, c, node, report.KindLag, name)
		})
	series := map[seriesKey]report.LagSeries{}
	for _, g := range groups {
		for _, s := range lists[g.Coordinator] {
			if string(s.Group) == g.ID {
				series[seriesKey{g.ID, s.Topic}] = s
			}
		}
	}
	return series
}

// atOpenTransaction reports whether the group has read all that precedes an open transaction, and
// nothing of it.
func (p GroupPartition) atOpenTransaction() bool {
	if p.Error != "" || p.LastStable >= p.End {
		return false
	}
	if p.Offset < 0 {
		return len(p.Members) > 0 && p.Start == p.LastStable
	}
	return p.Offset <= p.LastStable && p.Lag.ReadCommitted == 0 && p.Lag.Records > 0
}

// blockingTransactions returns a function that reports whether a group waits in a partition for a
// transaction that hangs or is old. If the transaction is hidden, the age of its record decides.
func blockingTransactions(
	ctx context.Context, c Cluster, groups []Group, counter *Counter,
) func(GroupPartition) bool {
	var waiting []TopicPartition
	for _, g := range groups {
		for _, p := range g.Partitions {
			if p.atOpenTransaction() {
				waiting = append(waiting, p.TopicPartition)
			}
		}
	}
	var all Transactions
	if len(waiting) > 0 {
		all, _ = ListTransactions(ctx, c, counter, sortedSet(waiting)...)
	}
	open := transactionsByProducer(all.Open)
	holders := map[TopicPartition]Holder{}
	for _, b := range all.Blocked {
		if len(b.Holders) > 0 {
			holders[b.TopicPartition] = b.Holders[0]
		}
	}
	return func(p GroupPartition) bool {
		isOld := func(t Transaction) bool {
			return t.includes(p.TopicPartition) && t.AgeMillis >= blockedAfter.Milliseconds()
		}
		switch h, known := holders[p.TopicPartition]; {
		case !p.atOpenTransaction() || known && h.FirstOffset != p.LastStable:
			return false
		case !known: // to a caller that may not read the topic
			return slices.ContainsFunc(all.Open, isOld)
		case h.Verdict == Live:
			return isOld(open[h.ProducerID])
		case h.Verdict == Unknown:
			return p.AgeMillis != nil && *p.AgeMillis >= time.Minute.Milliseconds()
		default:
			return h.Verdict == Hanging
		}
	}
}

// TroubledGroups returns up to limit groups with members that fall behind or are stalled. It reads
// no group unless a coordinator's history points to one.
func TroubledGroups(ctx context.Context, c Cluster, counter *Counter, limit int) []Group {
	lists, _, _ := Reports[[]report.LagSeries](ctx, c, report.KindLag, "")
	suspects := map[string]bool{}
	for _, list := range lists {
		for _, s := range list {
			if s.Trend == report.FallingBehind || s.Trend == report.Stalled {
				suspects[string(s.Group)] = true
			}
		}
	}
	if len(suspects) == 0 {
		return nil
	}
	groups, _, _ := ListGroups(ctx, c)
	groups = slices.DeleteFunc(groups, func(g Group) bool {
		return !suspects[g.ID] || g.State == "Empty"
	})
	// Many suspects are healthy: a marker after a group's last record looks like a stall.
	groups = groups[:min(len(groups), groupsPerRequest)]
	if DescribeGroups(ctx, c, groups, counter) != nil {
		return nil
	}
	AssessGroups(ctx, c, groups, counter)
	groups = slices.DeleteFunc(groups, func(g Group) bool { return !g.Progress.Troubled() })
	return groups[:min(len(groups), limit)]
}

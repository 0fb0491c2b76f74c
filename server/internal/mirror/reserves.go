package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/protocol/report"
)

// A leader may fail while it replaces its log with a new copy. Its successor then has only a part
// of that copy, and gets the rest from the source. Without the source, the rest is only in the file
// of the former leader, its reserve. A ready copy on a former leader is a reserve too.

// newCopies returns the ends that endOf finds among the new copies on this node.
func (m *Mirror) newCopies(endOf func(partition.Mirror) int64) (ends []position) {
	for replica := range m.link.replicas.All() {
		if !replica.Mirror().HasReplacement() {
			continue
		}
		if end := endOf(replica.Mirror()); end > 0 {
			ends = append(ends, position{keyOf(replica.TopicID(), replica.Index()), end})
		}
	}
	return ends
}

// lacking returns how many offsets a log lacks of its new copy, which ends at the horizon, or of
// the last sample. Its replica may have just emptied it, or have won an unclean election. A
// replaced topic begins anew if the source undeletes it. Refilled offsets may have other records.
func (l *ledger) lacking(c copyState) int64 {
	if c.state == nil {
		return 0
	}
	whole := c.Intact
	if l.Sample != nil {
		whole = max(whole, l.Sample.Ends.of(c.key), l.Sample.Kept.of(c.key))
	}
	return max(whole-l.Short.limit(c.key, c.end()), 0)
}

// A reserve is a new copy on a node.
type reserve struct {
	node int32
	end  int64
}

// longest returns the longest reserve of each partition, among those that list finds.
func longest(nodes map[int32]*answer, list func(*answer) []position) map[key]reserve {
	best := map[key]reserve{}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		for _, at := range list(nodes[id]) {
			if at.Offset > best[at.Key].end {
				best[at.Key] = reserve{id, at.Offset}
			}
		}
	}
	return best
}

// chooseHolders returns the nodes whose reserves have records that the leaders lack, with a note
// for each partition. how is zero outside a promotion. It is pure.
func chooseHolders(
	copies []copyState, nodes map[int32]*answer, l *ledger, how report.Promote,
) (leaders []cluster.MirrorLeader, waiting notes) {
	committed := longest(nodes, func(a *answer) []position { return a.Reserves })
	ready := longest(nodes, func(a *answer) []position { return a.Ready })
	for _, c := range copies {
		if c.state == nil || c.Installing {
			continue
		}
		var r reserve
		// A committed copy replaces the log at once, even one that has the consistent point.
		if how.KeepAll || l.lacking(c) > 0 || c.Start == c.End {
			r = committed[c.key]
		}
		if (how.KeepAll || !how.Force) && ready[c.key].end > r.end {
			r = ready[c.key]
		}
		if r.end > max(c.End, c.ReadyEnd) && (r.node != c.node || !c.Stuck) {
			leaders = append(leaders, cluster.MirrorLeader{
				TopicID: parseIDs([]string{c.key.Topic})[0], Index: c.key.Index, Node: r.node,
			})
			waiting.add(c.topic, c.key.Index, fmt.Sprintf("only node %d has all its records, "+
				"and takes over once it is in sync", r.node))
		}
	}
	return leaders, waiting
}

// electHolders has the nodes with reserves lead the partitions that lack records, and returns those
// partitions. That removes no record, so a dry run does it too. An operator may do without the
// nodes that are not in sync.
func (d *director) electHolders(
	ctx context.Context, polled *nodeStates, how report.Promote,
) (waiting notes) {
	change := cluster.MirrorChange{Next: polled.im.Mirror()}
	change.Leaders, waiting = chooseHolders(polled.copies(), polled.nodes, d.ledger, how)
	if slices.ContainsFunc(change.Leaders, func(l cluster.MirrorLeader) bool {
		return slices.Contains(polled.partition(keyOf(l.TopicID, l.Index)).ISR, l.Node)
	}) {
		_, _ = d.link.change(ctx, change) // The next attempt repeats it.
	} else if how.KeepAll && how.AcceptLoss {
		return nil
	}
	return waiting
}

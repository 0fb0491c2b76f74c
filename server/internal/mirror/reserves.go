package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"oncelog/cluster"
	"oncelog/protocol/report"
)

// A leader may fail while it replaces its log with a new copy. Its successor then has only a part
// of that copy, and gets the rest from the source. Without the source, the rest is only in the file
// of the former leader, its reserve.

// reserves returns the ends of the committed new copies that this node has.
func (m *Mirror) reserves() (ends []position) {
	for replica := range m.link.replicas.All() {
		if !replica.Mirror().HasReplacement() {
			continue
		}
		if end := replica.Mirror().ReplacementEnd(); end > 0 {
			ends = append(ends, position{keyOf(replica.TopicID(), replica.Index()), end})
		}
	}
	return ends
}

// lacking returns how many offsets a log lacks of its new copy, which ends at the horizon. A
// follower that has only emptied its log does not know that horizon yet.
func (l *ledger) lacking(c copyState) int64 {
	if c.state == nil {
		return 0
	}
	whole := c.Intact
	if l.Sample != nil && c.Compacted {
		whole = max(whole, l.Sample.Ends.of(c.key))
	}
	return max(whole-max(c.HW, c.End), 0)
}

// chooseHolders returns the nodes whose reserves have records that the leaders lack, with a note
// for each partition. It is pure.
func chooseHolders(
	copies []copyState, nodes map[int32]*answer, l *ledger,
) (leaders []cluster.MirrorLeader, waiting notes) {
	type reserve struct {
		node int32
		end  int64
	}
	best := map[key]reserve{}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		for _, at := range nodes[id].Reserves {
			if at.Offset > best[at.Key].end {
				best[at.Key] = reserve{id, at.Offset}
			}
		}
	}
	for _, c := range copies {
		r := best[c.key]
		if c.state != nil && (l.lacking(c) > 0 || c.Start == c.End) && r.end > c.End &&
			!c.Installing {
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
// partitions. An operator may do without them.
func (d *director) electHolders(
	ctx context.Context, polled *nodeStates, how report.Promote,
) (waiting notes) {
	if how.KeepAll && how.AcceptLoss {
		return nil
	}
	change := cluster.MirrorChange{Next: polled.im.Mirror()}
	change.Leaders, waiting = chooseHolders(polled.copies(), polled.nodes, d.ledger)
	if waiting != nil && !how.DryRun {
		_, _ = d.link.change(ctx, change) // The next attempt repeats it.
	}
	return waiting
}
